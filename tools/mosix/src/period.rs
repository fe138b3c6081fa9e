// SPDX-License-Identifier: GPL-2.0-only
//! Time limits as people write them: `90`, `30m`, `1h 30min`, `1.5 days` or `unlimited`.

/// Each unit in seconds, with its names. The first name is the one that is shown.
const UNITS: [(u32, &[&str]); 5] = [
    (7 * 86_400, &["w", "week", "weeks"]),
    (86_400, &["d", "day", "days"]),
    (3600, &["h", "hr", "hrs", "hour", "hours"]),
    (60, &["m", "min", "mins", "minute", "minutes"]),
    (1, &["s", "sec", "secs", "second", "seconds"]),
];

/// Returns the seconds of a limit, where 0 is unlimited. A number without a unit is in seconds.
pub fn parse(text: &str) -> Option<u32> {
    let text = text.trim().to_ascii_lowercase();
    if matches!(text.as_str(), "unlimited" | "infinity") {
        return Some(0);
    }
    if let Ok(seconds) = text.parse() {
        return Some(seconds);
    }
    let (mut rest, mut total) = (text.as_str(), 0.0);
    loop {
        let (number, tail) = split(rest, |c| c.is_ascii_digit() || c == '.');
        let (name, tail) = split(tail, |c| c.is_ascii_alphabetic());
        let (unit, _) = UNITS.iter().find(|(_, names)| names.contains(&name))?;
        total += number.parse::<f64>().ok()? * f64::from(*unit);
        rest = tail;
        if rest.is_empty() {
            break;
        }
    }
    // A fraction of a second must not turn into "unlimited".
    let seconds = if total > 0.0 { total.round().max(1.0) } else { 0.0 };
    (seconds <= f64::from(u32::MAX)).then_some(seconds as u32)
}

/// Splits off the leading characters that `belongs` accepts, and skips the spaces after them.
fn split(text: &str, belongs: impl Fn(char) -> bool) -> (&str, &str) {
    let (head, tail) = text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()));
    (head, tail.trim_start())
}

/// Formats a limit as one word, in the largest unit that is exact.
pub fn format(seconds: u32) -> String {
    match UNITS.iter().find(|(unit, _)| seconds >= *unit && seconds.is_multiple_of(*unit)) {
        Some((unit, names)) => format!("{}{}", seconds / unit, names[0]),
        None => "unlimited".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_spellings_are_accepted() {
        for (text, seconds) in [
            ("0", 0),
            ("Unlimited", 0),
            ("90", 90),
            ("0.1s", 1),
            ("30m", 1800),
            ("30 min", 1800),
            ("1h30m", 5400),
            ("1 hour 30 minutes", 5400),
            ("1.1h", 3960),
            (" 8H ", 28_800),
            ("2d", 172_800),
            ("4294967295s", u32::MAX),
        ] {
            assert_eq!(parse(text), Some(seconds), "{text}");
        }
    }

    #[test]
    fn ambiguous_and_invalid_limits_are_rejected() {
        for text in
            ["", "h", "-5", "1h30", "1,5h", "1.2.3h", "5ms", "never", "8ч", "4294967296", "9999w"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn formatted_limits_are_exact() {
        for text in ["unlimited", "90s", "90m", "8h", "2d", "1w"] {
            assert_eq!(format(parse(text).unwrap()), text);
        }
    }
}
