//! Cross-origin resource sharing (CORS). A bucket's CORS rules only decide what a browser is told; they
//! grant no access to the bucket.

use http::{HeaderMap, HeaderValue};
use s3s::dto::{CORSConfiguration, CORSRule};
use s3s::{S3Result, s3_error};

use crate::text::{header, is_match, set_header};

/// The maximum number of CORS rules, as in S3.
const MAX_RULES: usize = 100;

/// Returns the `Vary` of the answer to a request. Every answer has one. Otherwise a browser that has cached
/// an object for an `<img>` would take that answer for a `fetch()`, and miss the CORS headers.
pub fn vary(request: &HeaderMap) -> HeaderValue {
    HeaderValue::from_static(match request.contains_key(http::header::ORIGIN) {
        true => "Origin, Access-Control-Request-Headers, Access-Control-Request-Method",
        false => "Origin",
    })
}

pub fn validate(rules: &CORSConfiguration) -> S3Result<()> {
    if !(1..=MAX_RULES).contains(&rules.cors_rules.len()) {
        return Err(s3_error!(MalformedXML, "a CORS configuration has 1 to {MAX_RULES} rules"));
    }
    for rule in &rules.cors_rules {
        let is_known = |method: &&String| ["GET", "HEAD", "PUT", "POST", "DELETE"].contains(&method.as_str());
        if let Some(method) = rule.allowed_methods.iter().find(|method| !is_known(method)) {
            return Err(s3_error!(InvalidRequest, "{method:?} is not one of GET, HEAD, PUT, POST, DELETE"));
        }
        let mut patterns = rule.allowed_origins.iter().chain(rule.allowed_headers.iter().flatten());
        if let Some(pattern) =
            patterns.find(|pattern| pattern.matches('*').count() > 1 || pattern.contains('?'))
        {
            return Err(s3_error!(InvalidRequest, "{pattern:?} may have one *, and no other wildcard"));
        }
        if let Some(name) =
            rule.expose_headers.iter().flatten().find(|it| it.parse::<http::HeaderName>().is_err())
        {
            return Err(s3_error!(InvalidRequest, "{name:?} is not the name of a header"));
        }
    }
    Ok(())
}

/// A cross-origin request that a browser makes, or asks permission for in a preflight request.
pub struct Question {
    origin: String,
    method: String,
    /// The requested header names, in lower case.
    headers: Vec<String>,
}

impl Question {
    /// Extracts the cross-origin request. Returns `None` if the request does not come from a web page.
    pub fn of(method: &http::Method, headers: &HeaderMap) -> Option<Question> {
        let origin = header(headers, "origin")?.into();
        if method != http::Method::OPTIONS {
            return Some(Question { origin, method: method.as_str().into(), headers: Vec::new() });
        }
        let names = headers.get_all("access-control-request-headers").iter();
        let names = names.flat_map(|list| list.to_str().unwrap_or_default().split(','));
        Some(Question {
            origin,
            method: header(headers, "access-control-request-method")?.into(),
            headers: names
                .map(|name| name.trim().to_ascii_lowercase())
                .filter(|name| !name.is_empty())
                .collect(),
        })
    }

    fn is_allowed_by(&self, rule: &CORSRule) -> bool {
        let is_allowed = |name: &String| {
            rule.allowed_headers.iter().flatten().any(|pattern| is_match(&pattern.to_ascii_lowercase(), name))
        };
        rule.allowed_methods.contains(&self.method)
            && rule.allowed_origins.iter().any(|pattern| is_match(pattern, &self.origin))
            && self.headers.iter().all(is_allowed)
    }

    /// Returns the response headers from the first rule that allows the request.
    pub fn answer(&self, rules: &CORSConfiguration) -> Option<HeaderMap> {
        let rule = rules.cors_rules.iter().find(|rule| self.is_allowed_by(rule))?;
        let is_for_all = rule.allowed_origins.iter().any(|pattern| pattern == "*");
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("access-control-allow-origin", if is_for_all { "*".into() } else { self.origin.clone() }),
            ("access-control-allow-credentials", if is_for_all { String::new() } else { "true".into() }),
            ("access-control-allow-methods", rule.allowed_methods.join(", ")),
            ("access-control-allow-headers", self.headers.join(", ")),
            ("access-control-expose-headers", rule.expose_headers.as_deref().unwrap_or_default().join(", ")),
            ("access-control-max-age", rule.max_age_seconds.map(|age| age.to_string()).unwrap_or_default()),
        ] {
            if !value.is_empty() {
                set_header(&mut headers, name, value);
            }
        }
        Some(headers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::tests::headers;

    #[test]
    fn origin_method_and_headers_must_all_be_allowed() {
        let rule = CORSRule {
            allowed_origins: vec!["https://*.example.com".into()],
            allowed_methods: vec!["PUT".into()],
            allowed_headers: Some(vec!["X-Amz-*".into()]),
            ..CORSRule::default()
        };
        let rules = CORSConfiguration { cors_rules: vec![rule] };
        let ask = |origin, method, names| {
            let asked = headers(&[
                ("origin", origin),
                ("access-control-request-method", method),
                ("access-control-request-headers", names),
            ]);
            Question::of(&http::Method::OPTIONS, &asked)?.answer(&rules)
        };
        let answer = ask("https://a.example.com", "PUT", "x-amz-date, X-Amz-Acl").unwrap();
        assert_eq!(answer["access-control-allow-origin"], "https://a.example.com");
        assert_eq!(ask("https://a.example.com.example.org", "PUT", ""), None);
        assert_eq!(ask("https://a.example.com", "DELETE", ""), None);
        assert_eq!(ask("https://a.example.com", "PUT", "x-amz-date, range"), None);
    }
}
