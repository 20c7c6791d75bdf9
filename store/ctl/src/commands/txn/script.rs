//! Parses the input of `quorate txn`. It reads comparisons such as `mod("key") > "7"`, and splits operations
//! such as `put a "b c"` into words.
//!
//! Source: etcdctl's documentation, and the input that etcdctl accepts in practice. Quoted strings have Go's
//! syntax, so keys and values may be any bytes.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use quorate_api::proto::etcdserverpb::Compare;
use quorate_api::proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

/// Parses `TARGET("KEY") OPERATOR "VALUE"`.
pub(super) fn compare(line: &str) -> Result<Compare, String> {
    let form = "write TARGET(\"KEY\") OPERATOR \"VALUE\", such as version(\"a\") = \"0\"";
    let (target, rest) = line.split_once('(').ok_or(form)?;
    let (key, rest) = string(rest).ok_or(form)?;
    let rest = rest.strip_prefix(')').ok_or(form)?.trim_start();
    let (operator, rest) = rest.split_once(char::is_whitespace).ok_or(form)?;
    let (value, rest) = string(rest.trim_start()).ok_or(form)?;
    if !rest.trim().is_empty() {
        return Err(form.into());
    }
    let result = match operator {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        ">" => CompareResult::Greater,
        "<" => CompareResult::Less,
        _ => return Err(format!("{operator} is not an operator: use =, !=, > or <")),
    };
    let number = |radix| {
        let number = std::str::from_utf8(&value).ok().and_then(|text| i64::from_str_radix(text, radix).ok());
        number.ok_or("the value is not a number")
    };
    let (target, union) = match target.trim() {
        "ver" | "version" => (CompareTarget::Version, TargetUnion::Version(number(10)?)),
        "c" | "create" => (CompareTarget::Create, TargetUnion::CreateRevision(number(10)?)),
        "m" | "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number(10)?)),
        "lease" => (CompareTarget::Lease, TargetUnion::Lease(number(16)?)),
        "val" | "value" => (CompareTarget::Value, TargetUnion::Value(value.into())),
        _ => return Err(format!("{target} is not a target: use value, version, create, mod or lease")),
    };
    Ok(Compare {
        result: result as i32,
        target: target as i32,
        key: key.into(),
        target_union: Some(union),
        ..Compare::default()
    })
}

/// Splits a line at blanks. Double quotes enclose a string with escapes, single quotes one without.
pub(in crate::commands) fn words(line: &str) -> Result<Vec<OsString>, String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while !rest.is_empty() {
        let (word, after) = match rest.as_bytes()[0] {
            b'"' => string(rest).ok_or("a quote is not closed")?,
            b'\'' => {
                let (word, after) = rest[1..].split_once('\'').ok_or("a quote is not closed")?;
                (word.into(), after)
            }
            _ => {
                let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
                (rest[..end].into(), &rest[end..])
            }
        };
        words.push(OsString::from_vec(word));
        rest = after.trim_start();
    }
    Ok(words)
}

/// Reads a double-quoted string. Returns its bytes and the rest of the text.
fn string(text: &str) -> Option<(Vec<u8>, &str)> {
    let mut rest = text.strip_prefix('"')?.chars();
    let mut out = Vec::new();
    loop {
        match rest.next()? {
            '"' => return Some((out, rest.as_str())),
            '\\' => escape(&mut rest, &mut out)?,
            c => out.extend(c.encode_utf8(&mut [0; 4]).bytes()),
        }
    }
}

/// Reads the escape sequence after a backslash.
fn escape(rest: &mut std::str::Chars<'_>, out: &mut Vec<u8>) -> Option<()> {
    let kind = rest.next()?;
    let digits = match kind {
        'x' => 2,
        'u' => 4,
        'U' => 8,
        'n' | 't' | 'r' | '"' | '\'' | '\\' => 0,
        _ => return None,
    };
    let text = rest.as_str().get(..digits)?;
    *rest = rest.as_str()[digits..].chars();
    match kind {
        'n' => out.push(b'\n'),
        't' => out.push(b'\t'),
        'r' => out.push(b'\r'),
        'x' => out.push(u8::from_str_radix(text, 16).ok()?),
        'u' | 'U' => {
            let c = char::from_u32(u32::from_str_radix(text, 16).ok()?)?;
            out.extend(c.encode_utf8(&mut [0; 4]).bytes());
        }
        c => out.push(c as u8),
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparisons_have_five_targets_and_four_operators() {
        for (line, result, target, union) in [
            ("val(\"a\") = \"x\"", 0, 3, TargetUnion::Value("x".into())),
            ("value(\"a\") != \"x\"", 3, 3, TargetUnion::Value("x".into())),
            ("ver(\"a\") > \"1\"", 1, 0, TargetUnion::Version(1)),
            ("c(\"a\") < \"10\"", 2, 1, TargetUnion::CreateRevision(10)),
            ("mod(\"a\") = \"7\"", 0, 2, TargetUnion::ModRevision(7)),
            ("lease(\"a\") = \"1f\"", 0, 4, TargetUnion::Lease(31)),
        ] {
            let compare = compare(line).expect(line);
            assert_eq!(
                (compare.result, compare.target, compare.target_union),
                (result, target, Some(union)),
                "{line}"
            );
            assert_eq!(compare.key, "a", "{line}");
        }
    }

    #[test]
    fn malformed_comparisons_are_refused() {
        for line in [
            "",
            "a",
            "value(a) = \"x\"",
            "value(\"a\") = x",
            "value(\"a\") == \"x\"",
            "value(\"a\")",
            "size(\"a\") = \"1\"",
            "mod(\"a\") = \"x\"",
            "value(\"a\") = \"x\" y",
            "value(\"a\\q\") = \"x\"",
        ] {
            assert!(compare(line).is_err(), "{line}");
        }
    }

    #[test]
    fn words_may_be_quoted_and_escaped() {
        let split = |line: &str| -> Vec<Vec<u8>> {
            words(line).expect(line).into_iter().map(OsStringExt::into_vec).collect()
        };
        assert_eq!(split(r#" put a  "b \"c\"" 'd "e'"#), [&b"put"[..], b"a", b"b \"c\"", b"d \"e"]);
        assert_eq!(split(r#""\x00\xff\u00fc\n""#), [b"\0\xff\xc3\xbc\n"]);
        assert!(words("\"a").is_err() && words("'a").is_err() && words(r#""\x0""#).is_err());
    }
}
