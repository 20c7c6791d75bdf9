//! Tests the properties files of Java's client and of librdkafka.

use quorate_kafka_transfer::properties::parse;

#[test]
fn both_dialects_are_read() {
    let java = r#"# A comment does not continue. \
        security.protocol : sasl_ssl
        sasl.mechanism SCRAM-SHA-256
        ssl.truststore.type=PEM
        ssl.truststore.location=/ca
        sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
            password = "\u00e4=\\"; \\\\" username=me;"#;
    let librdkafka = "security.protocol=SASL_SSL\r\nsasl.mechanisms=SCRAM-SHA-256\r\nssl.ca.location=/ca\r\n\
        sasl.username=me\r\nsasl.password=a\\b=c\r\n";
    for (text, password) in [(java, "\u{e4}=\"; \\"), (librdkafka, "a\\b=c")] {
        let security = parse(text).unwrap();
        let login = security.login.unwrap();
        assert_eq!([login.mechanism, &login.user, &login.password], ["SCRAM-SHA-256", "me", password]);
        assert_eq!(security.tls.unwrap().trusted_ca_file, Some("/ca".into()));
    }
}

#[test]
fn a_refusal_names_the_property_and_no_secret() {
    let cases = [
        ("TLS", "security.protocol"),
        ("SSL\nssl.truststore.location=a.jks", "keytool"),
        ("SSL\nssl.keystore.key=secret", "ssl.keystore.key"),
        ("SASL_SSL\nsasl.mechanism=GSSAPI", "sasl.mechanism"),
        ("SASL_SSL\nsasl.mechanism=PLAIN\nsasl.password=secret", "sasl.username"),
        ("SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config=M required password=\"secret", "malformed"),
    ];
    for (text, why) in cases {
        let refusal = parse(&format!("security.protocol={text}")).err().unwrap();
        assert!(refusal.contains(why) && !refusal.contains("secret"), "{refusal}");
    }
}
