//! Recognises compressed input by its first bytes, as rotated logs are compressed.

use std::io::{self, Cursor, Read};

use flate2::read::MultiGzDecoder;

enum Format {
    Gzip,
    Zstd,
    /// Its name, and a command that unpacks it.
    Other(&'static str, &'static str),
}

/// The first bytes of each format. `?` stands for any digit.
const FORMATS: [(&[u8], Format); 7] = [
    (b"\x1f\x8b\x08", Format::Gzip),
    (b"\x28\xb5\x2f\xfd", Format::Zstd),
    (b"\x50\x2a\x4d\x18", Format::Zstd),
    (b"\xfd7zXZ\0", Format::Other("xz", "xzcat")),
    (b"BZh?1AY&SY", Format::Other("bzip2", "bzcat")),
    (b"\x04\x22\x4d\x18", Format::Other("lz4", "lz4cat")),
    (b"PK\x03\x04", Format::Other("zip", "unzip -p")),
];

/// The content of an input. Waits for no more bytes than it takes to tell the format, so a short first line is not held back.
pub(super) fn unpacked(mut source: impl Read + 'static) -> io::Result<Box<dyn Read>> {
    let mut head = Vec::new();
    let format = loop {
        let is_same = |(known, byte): (&u8, &u8)| known == byte || (*known == b'?' && byte.is_ascii_digit());
        match FORMATS.iter().find(|(magic, _)| magic.iter().zip(&head).all(is_same)) {
            None => break None,
            Some((magic, format)) if magic.len() <= head.len() => break Some(format),
            Some(_) => {}
        }
        match super::read_piece(&mut source, &mut vec![0; super::READ_BYTES])? {
            Some(piece) => head.extend(piece),
            None => return Ok(Box::new(Cursor::new(head))),
        }
    };
    let whole = Cursor::new(head).chain(source);
    match format {
        None => Ok(Box::new(whole)),
        Some(Format::Gzip) => Ok(Box::new(MultiGzDecoder::new(whole))),
        Some(Format::Zstd) => Ok(Box::new(zstd::Decoder::new(whole)?)),
        Some(Format::Other(name, command)) => Err(io::Error::other(format!(
            "it is compressed with {name}, and only gzip and zstd are unpacked; pipe `{command} FILE` into `--lines -`"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first byte arrives alone.
    fn content(bytes: &[u8]) -> io::Result<String> {
        let source = Cursor::new(bytes[..1].to_vec()).chain(Cursor::new(bytes[1..].to_vec()));
        io::read_to_string(unpacked(source)?)
    }

    #[test]
    fn compressed_input_is_unpacked_or_named_and_text_stays() {
        let (text, mut gzip) = (&b"a line\n"[..], Vec::new());
        flate2::read::GzEncoder::new(text, flate2::Compression::fast())
            .read_to_end(&mut gzip)
            .unwrap();
        for packed in [gzip, zstd::encode_all(text, 1).unwrap()] {
            assert_eq!(content(&packed.repeat(2)).unwrap(), "a line\na line\n");
            assert!(content(&packed[..packed.len() - 1]).is_err());
        }
        assert!(content(b"BZh91AY&SY...").unwrap_err().to_string().contains("bzcat"));
        for text in ["BZh", "PK is a key\n", "(\n"] {
            assert_eq!(content(text.as_bytes()).unwrap(), text);
        }
    }
}
