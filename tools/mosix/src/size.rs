// SPDX-License-Identifier: GPL-2.0-only
//! Memory sizes as people read and write them.

/// The unit prefixes, each 1024 times the previous one.
const PREFIXES: [&str; 6] = ["K", "M", "G", "T", "P", "E"];

/// The smallest size that [`parse`] accepts. No program runs in less, so the unit is missing or
/// wrong.
const MINIMUM: u64 = 1 << 20;

/// Formats a number of bytes in the largest unit that fits.
pub fn format(count: u64) -> String {
    if count < 1024 {
        return format!("{count} B");
    }
    let (mut value, mut prefix) = (count as f64, "");
    for next in PREFIXES {
        if value < 1023.95 {
            break;
        }
        value /= 1024.0;
        prefix = next;
    }
    format!("{value:.1} {prefix}iB")
}

/// Parses the memory size of a job, such as `512m`, `1.5G` or `2 GiB`. All units are powers of
/// 1024, and a number without a unit means bytes.
pub fn parse(text: &str) -> Result<u64, String> {
    const EXPECTED: &str = "expected a number and a unit, such as 512M, 2G or 1.5GiB";

    let text = text.trim();
    let end = text.find(|it: char| !it.is_ascii_digit() && it != '.').unwrap_or(text.len());
    let (digits, unit) = (&text[..end], text[end..].trim_start().to_ascii_uppercase());
    let number: f64 = digits.parse().map_err(|_| EXPECTED)?;
    let is_unit = |prefix: &&str| matches!(unit.strip_prefix(prefix), Some("" | "B" | "I" | "IB"));
    let power = match PREFIXES.iter().position(is_unit) {
        Some(index) => index + 1,
        None if matches!(unit.as_str(), "" | "B") => 0,
        None => return Err(EXPECTED.into()),
    };
    let bytes = (number * (1u64 << (10 * power)) as f64).ceil();
    if bytes >= i64::MAX as f64 {
        Err("the size must be less than 8 EiB".into())
    } else if bytes >= MINIMUM as f64 {
        Ok(bytes as u64)
    } else if unit.is_empty() && number >= 1.0 {
        Err(format!("a number without a unit means bytes; write {digits}M or {digits}G"))
    } else {
        Err("the size must be at least 1M".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_spellings_are_accepted() {
        for text in ["2G", "2g", "2GB", "2GiB", "2Gi", " 2 gib ", "2048m", "2.0G", "2147483648"] {
            assert_eq!(parse(text), Ok(2 << 30), "{text}");
        }
        assert_eq!(parse("1.5G"), Ok(3 << 29));
        assert_eq!(parse(".5T"), Ok(1 << 39));
        assert_eq!(parse("1024k"), Ok(1 << 20));
    }

    #[test]
    fn errors_give_the_remedy() {
        let error = |text| parse(text).unwrap_err();
        assert_eq!(error("512"), "a number without a unit means bytes; write 512M or 512G");
        for text in ["0", "0G", "100K", "512B"] {
            assert_eq!(error(text), "the size must be at least 1M", "{text}");
        }
        for text in ["", "G", "-1G", "1,5G", "1.2.3G", "2X", "2GG", "1e9", "inf", "50%", "2iB"] {
            assert!(error(text).starts_with("expected a number and a unit"), "{text}");
        }
        assert_eq!(error("8E"), "the size must be less than 8 EiB");
    }
}
