// SPDX-License-Identifier: GPL-2.0-only
//! Text files as people save them: with or without a byte order mark, in UTF-8, UTF-16 or an older
//! character set, and with any kind of line end.

/// The text of a file, with `\n` after each line. Bytes that are no characters are replaced: they
/// are found in comments only, or the line that has them is refused.
pub fn decode(bytes: &[u8]) -> String {
    let wide = |read: fn([u8; 2]) -> u16, bytes: &[u8]| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(read).collect();
        String::from_utf16_lossy(&units)
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => wide(u16::from_le_bytes, rest),
        [0xfe, 0xff, rest @ ..] => wide(u16::from_be_bytes, rest),
        [0xef, 0xbb, 0xbf, rest @ ..] => String::from_utf8_lossy(rest).into_owned(),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    text.replace("\r\n", "\n").replace('\r', "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_way_to_save_it_is_the_same_text() {
        let text = "1 10.0.0.1 1 # größer\n2 10.0.0.2 1\n";
        let wide = |write: fn(u16) -> [u8; 2]| -> Vec<u8> {
            format!("\u{feff}{text}").encode_utf16().flat_map(write).collect()
        };
        for bytes in [
            text.into(),
            format!("\u{feff}{text}").into_bytes(),
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            wide(u16::to_le_bytes),
            wide(u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes), text, "{bytes:02x?}");
        }
        assert_eq!(decode(b"# caf\xe9\n"), "# caf\u{fffd}\n");
    }
}
