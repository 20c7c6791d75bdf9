//! Tests that an XML document is read completely, regardless of how it is written. Content that the S3
//! library `s3s` would silently skip must be refused.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use s3s::dto;
use s3s::xml::Serialize;

use super::schema::NewBucket;
use super::*;
use crate::text::to_xml;

fn code<T: Document>(xml: impl AsRef<[u8]>) -> String {
    read::<T>(xml.as_ref()).map_or_else(|error| error.code().as_str().into(), |_| "accepted".into())
}

fn delete(key: &str) -> String {
    format!("<Delete><Object><Key>{key}</Key></Object></Delete>")
}

fn key_of(xml: &str) -> String {
    read::<dto::Delete>(xml.as_bytes()).expect(xml).objects.remove(0).key
}

#[test]
fn text_is_read_in_every_spelling() {
    for (written, key) in [
        ("dir/<![CDATA[a&b<c>]]>", "dir/a&b<c>"),
        ("<![CDATA[]]]]><![CDATA[>&amp;]]>", "]]>&amp;"),
        ("a<!-- b -->c", "ac"),
        ("&amp;lt;&lt;&gt;&quot;&apos;", "&lt;<>\"'"),
        ("&#x1F980;&#1;&#x0;&#13;", "🦀\u{1}\0\r"),
        (" a\r\n\u{1}\t", " a\r\n\u{1}\t"),
        ("\u{feff}a", "\u{feff}a"),
    ] {
        assert_eq!(key_of(&delete(written)), key);
    }
}

#[test]
fn what_clients_put_around_their_elements_is_accepted() {
    let inner = "\r\n <Object xmlns=''><Key >a</Key ></Object>\n <Quiet> true\n</Quiet>";
    for before in [
        "<?xml version=\"1.0\" encoding=\"UTF-8\" standalone=\"yes\"?>\n",
        "\u{feff}<?xml version='1.0' encoding='utf-8'?>",
        "\n<?xml version='1.0' encoding='ISO-8859-1'?><!-- by hand -->",
        "",
    ] {
        let root = "<Delete xmlns='http://s3.amazonaws.com/doc/2006-03-01/' xmlns:xsi='urn:x' xsi:schemaLocation='a b'>";
        assert_eq!(key_of(&format!("{before}{root}{inner}</Delete>\n<!-- the end -->")), "a");
    }
}

#[test]
fn what_would_be_left_out_is_refused() {
    let whole = delete("a");
    for xml in [
        format!("text{whole}"),
        format!("{whole}text"),
        format!("{whole}{whole}"),
        format!("{whole}</Delete>"),
        format!("{whole}<?xml version='1.0'?>"),
        format!("<!DOCTYPE Delete [<!ATTLIST Key a CDATA 'b'>]>{whole}"),
        format!("<?xml version='1.0' encoding='ISO-8859-1'?>{}", delete("ü")),
        whole.replace("<Key>", "b<Key>"),
        whole.replace("<Key>", "<![CDATA[b]]><Key>"),
        whole.replace("<Key>", "&amp;<Key>"),
        whole.replace("<Key>", "<Key VersionId='1'>"),
        whole.replace("<Key>", "<Key xsi:type='a'>"),
        whole.replace("<Key>", "<Key>b</Key><Key>"),
        whole.replace("<Object>", "<VersionId>1</VersionId><Object>"),
        whole.replace("<Object>", "<s3:Quiet>true</s3:Quiet><Object>"),
        whole.replace("<Object>", "<Quiet>truely</Quiet><Object>"),
        whole.replace("</Delete>", ""),
        whole.replace("</Delete>", "</Delete"),
        delete("a<?php echo $key ?>"),
        delete("a<b/>"),
        delete("a & b"),
        delete("a<![CDATA[b"),
        delete("&nbsp;"),
        delete("&#xD800;"),
        delete("&#+65;"),
        " ".into(),
    ] {
        assert_eq!(code::<dto::Delete>(&xml), "MalformedXML", "{xml}");
    }
    let utf16: Vec<u8> = format!("\u{feff}{whole}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(code::<dto::Delete>(utf16), "MalformedXML");
    assert_eq!(code::<dto::Delete>(""), "MissingRequestBodyError");
    assert_eq!(code::<dto::Tagging>("<Tagging><TagSet><tag/></TagSet></Tagging>"), "MalformedXML");
}

#[test]
fn a_number_is_read_whole() {
    let days = |days: &str| {
        let rule = format!("<Status>Enabled</Status><Expiration><Days>{days}</Days></Expiration>");
        let xml = format!("<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>");
        read::<dto::BucketLifecycleConfiguration>(xml.as_bytes()).ok()?.rules.remove(0).expiration?.days
    };
    assert_eq!(["365", "\n 365 ", "+0365", "3<![CDATA[6]]>&#53;"].map(days), [Some(365); 4]);
    assert_eq!(["1,000", "1e3", "1.5", "1 000", "1y", "0x10", "-", "", "4294967297"].map(days), [None; 9]);
}

#[test]
fn a_document_is_bounded_before_it_is_built() {
    let parts =
        |count| format!("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", "<Part/>".repeat(count));
    assert_eq!(code::<dto::CompletedMultipartUpload>(parts(10_000)), "accepted");
    assert_eq!(code::<dto::CompletedMultipartUpload>(parts(10_001)), "MalformedXML");
    assert_eq!(code::<dto::Delete>(delete(&format!("<![CDATA[{}]]>", "&".repeat(2 << 20)))), "MalformedXML");
    assert_eq!(code::<dto::Delete>("<Delete>".repeat(100_000)), "MalformedXML");
}

/// Returns a document with every element of its schema.
fn sample(element: &Element) -> String {
    let content = match (element.content, element.name) {
        (Content::Elements(children), _) => children.iter().map(sample).collect(),
        (Content::Redundant | Content::Unsupported, _) => return String::new(),
        (_, "Date" | "RetainUntilDate") => "2030-01-01T00:00:00.000Z".into(),
        (_, "LastModifiedTime") => "Tue, 01 Jan 2030 00:00:00 GMT".into(),
        (_, "Quiet" | "BucketKeyEnabled" | "ExpiredObjectDeleteMarker") => "true".into(),
        (_, "ETag") => "\"1\"".into(),
        _ => String::from("1"),
    };
    let attribute = if element.name == "Grantee" { " xsi:type=\"Group\"" } else { "" };
    format!("<{name}{attribute}>{content}</{name}>", name = element.name)
}

/// `s3s` skips unknown elements, so the schema must not allow any element that `s3s` does not read.
#[test]
fn every_element_of_the_schema_is_read() {
    fn check<T: Document + Serialize>() {
        let pieces = |xml: &str| {
            let mut pieces: Vec<String> = xml.split('<').map(String::from).collect();
            pieces.sort();
            pieces
        };
        let given = sample(&T::ROOT);
        let written = to_xml(&read::<T>(given.as_bytes()).expect(&given)).unwrap();
        assert_eq!(pieces(&rewrite(&written, &T::ROOT).unwrap()), pieces(&given));
    }
    check::<dto::Tagging>();
    check::<dto::Delete>();
    check::<dto::CompletedMultipartUpload>();
    check::<dto::VersioningConfiguration>();
    check::<dto::CORSConfiguration>();
    check::<dto::BucketLifecycleConfiguration>();
    check::<dto::AccessControlPolicy>();
    check::<dto::OwnershipControls>();
    check::<dto::ObjectLockConfiguration>();
    check::<dto::ObjectLockRetention>();
    check::<dto::ObjectLockLegalHold>();
    check::<dto::ServerSideEncryptionConfiguration>();
    let new: NewBucket = read(sample(&NewBucket::ROOT).as_bytes()).unwrap();
    assert!(new.is_directory_bucket && new.tags.len() == 1);
}

/// Generates a character, together with one of its spellings in XML, such as CDATA or `&#38;`.
fn spelling() -> impl Strategy<Value = (char, String)> {
    let character = prop_oneof![any::<char>(), select(&['&', '<', '>', ']', '\r', '\n', ' ', '\0', ';'][..])];
    (character, 0..5).prop_map(|(it, way)| match way {
        0 => (it, format!("<![CDATA[{it}]]>")),
        1 => (it, format!("&#{};", u32::from(it))),
        2 => (it, format!("<!-- <a> -->&#x{:X};", u32::from(it))),
        _ => (it, quick_xml::escape::minimal_escape(it.to_string()).into_owned()),
    })
}

const MARKUP: [&str; 16] = [
    "<",
    ">",
    "/",
    "&",
    ";",
    "\"",
    " a='b'",
    "<![CDATA[",
    "]]>",
    "<!--",
    "-->",
    "<?",
    "?>",
    "<!DOCTYPE ",
    "<ID>",
    "</Rule>",
];

proptest! {
    #[test]
    fn a_key_is_the_same_however_it_is_written(spelled in prop::collection::vec(spelling(), 0..30)) {
        let (key, written): (String, String) = spelled.into_iter().unzip();
        prop_assert_eq!(key_of(&delete(&written)), key);
    }

    #[test]
    fn no_letter_is_left_out_wherever_it_is(at in any::<Index>(), written in select(&["ß", "<![CDATA[ß]]>", "&#223;"][..])) {
        let mut xml = sample(&dto::BucketLifecycleConfiguration::ROOT);
        xml.insert_str(at.index(xml.len() + 1), written);
        if let Ok(rules) = read::<dto::BucketLifecycleConfiguration>(xml.as_bytes()) {
            prop_assert!(String::from_utf8_lossy(&to_xml(&rules).unwrap()).contains('ß'), "{}", xml);
        }
    }

    #[test]
    fn a_damaged_document_is_refused_or_rewritten_for_good(
        edits in prop::collection::vec((any::<Index>(), 0..12usize, select(&MARKUP[..])), 1..4),
    ) {
        let root = &dto::BucketLifecycleConfiguration::ROOT;
        let mut xml = sample(root);
        for (at, removed, markup) in edits {
            let at = at.index(xml.len());
            xml.replace_range(at..xml.len().min(at + removed), markup);
        }
        if let Ok(rewritten) = rewrite(xml.as_bytes(), root) {
            prop_assert!(!rewritten.contains("<!") && !rewritten.contains("<?"));
            prop_assert_eq!(rewrite(rewritten.as_bytes(), root), Ok(rewritten));
        }
    }
}
