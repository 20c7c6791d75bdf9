//! Parses integers as Go does (`strconv.ParseInt` with base 0): `0x40000000`, `0b11`, `0o17` or `017`,
//! `8_589_934_592`.

/// Parses an integer. Returns `None` if the text is not a number, or does not fit into 64 bits.
pub(super) fn whole(text: &str) -> Option<i128> {
    let (sign, digits) = match text.as_bytes().first()? {
        b'-' => (-1, &text[1..]),
        b'+' => (1, &text[1..]),
        _ => (1, text),
    };
    let lower = digits.to_ascii_lowercase();
    let (base, digits) = match lower.as_bytes() {
        [b'0', b'x', ..] => (16, &lower[2..]),
        [b'0', b'b', ..] => (2, &lower[2..]),
        [b'0', b'o', ..] => (8, &lower[2..]),
        [b'0', _, ..] => (8, &lower[1..]),
        _ => (10, lower.as_str()),
    };
    // An underscore must be between digits, and a base prefix counts as a digit.
    let follows_digit = base != 10;
    let is_separated =
        !digits.ends_with('_') && !digits.contains("__") && (follows_digit || !digits.starts_with('_'));
    let number = u64::from_str_radix(&digits.replace('_', ""), base).ok().filter(|_| is_separated)?;
    // `from_str_radix` would accept a second sign.
    (!digits.starts_with('+')).then_some(sign * i128::from(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_gos() {
        for (text, number) in [
            ("0", 0),
            ("-1", -1),
            ("+7", 7),
            ("0x40000000", 1 << 30),
            ("0X_Ff", 255),
            ("0b11", 3),
            ("0o17", 15),
            ("017", 15),
            ("8_589_934_592", 8 << 30),
            ("18446744073709551615", i128::from(u64::MAX)),
        ] {
            assert_eq!(whole(text), Some(number), "{text}");
        }
        for text in [
            "",
            "-",
            "1G",
            "_1",
            "1_",
            "1__0",
            "09",
            "0x",
            "--1",
            "0x+1",
            "1.0",
            "1e3",
            "99999999999999999999",
        ] {
            assert_eq!(whole(text), None, "{text}");
        }
    }
}
