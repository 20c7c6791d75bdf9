//! The sizes that commands take. As in Redis's configuration, the units KB, MB and GB are powers of 1024.
//! `1G` is refused, because it is a power of 1000 in Redis and Kubernetes, and one of 1024 in Docker.

const UNITS: [(&str, u64); 5] =
    [("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("KB", 1 << 10), ("B", 1)];

/// Parses a number of bytes, or a size such as `256MB`, `2GiB` or `64Mi`.
///
/// # Errors
/// Fails for any other text, and for a size beyond 64 bits.
pub fn parse_memory(text: &str) -> Result<u64, String> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let factor = match unit.trim_start().to_ascii_uppercase().replace("IB", "B").replace('I', "B").as_str() {
        "" => Some(1),
        unit => UNITS.iter().find(|(name, _)| *name == unit).map(|(_, factor)| *factor),
    };
    let bytes = factor.and_then(|factor| factor.checked_mul(digits.parse().ok()?));
    bytes.ok_or_else(|| "write a whole number with a unit, such as 256MB or 2GB".into())
}

/// Formats a limit exactly, so that [`parse_memory`] returns the same number.
pub fn format_quota(bytes: u64) -> String {
    let exact = UNITS.into_iter().find(|(_, factor)| bytes > 0 && bytes.is_multiple_of(*factor));
    let (unit, factor) = exact.unwrap_or(("B", 1));
    format!("{}{unit}", bytes / factor)
}

/// Formats a measured size, rounded to one decimal.
pub fn format_memory(bytes: u64) -> String {
    let (unit, factor) = UNITS.into_iter().find(|(_, factor)| bytes >= *factor).unwrap_or(("B", 1));
    format!("{:.*}{unit}", usize::from(!bytes.is_multiple_of(factor)), bytes as f64 / factor as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_parses_back() {
        for (text, shown) in [("0", "0B"), ("64Mi", "64MB"), ("1536MB", "1536MB"), ("+1000000", "1000000B")] {
            assert_eq!(parse_memory(text).map(format_quota).as_deref(), Ok(shown));
            assert_eq!(parse_memory(shown), parse_memory(text));
        }
    }

    #[test]
    fn sizes_are_read_and_shown_in_the_same_units() {
        for (text, shown) in [("0", "0B"), ("1gb", "1GB"), ("1536 MiB", "1.5GB"), ("2048", "2KB")] {
            assert_eq!(parse_memory(text).map(format_memory).as_deref(), Ok(shown));
        }
        for text in ["", "GB", "-1", "1.5GB", "1G", "99999999999TB"] {
            assert!(parse_memory(text).is_err(), "{text}");
        }
    }
}
