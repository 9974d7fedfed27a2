//! Lists of records of four numbers: `#[serde(with = "records")]`. They are serialized as one run of bytes,
//! which a worker copies instead of decoding each number.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};

pub(super) type Record = [u32; 4];

pub(super) fn serialize<S: Serializer>(
    records: &[Record],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let words = records.as_flattened().iter();
    let bytes: Vec<u8> = words.flat_map(|word| word.to_le_bytes()).collect();
    serializer.serialize_bytes(&bytes)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Record>, D::Error> {
    let bytes = <&[u8]>::deserialize(deserializer)?;
    let (words, cut_word) = bytes.as_chunks::<4>();
    let (records, cut_record) = words.as_chunks::<4>();
    if !cut_word.is_empty() || !cut_record.is_empty() {
        return Err(D::Error::custom("the last record is cut off"));
    }
    let records = records.iter();
    Ok(records.map(|words| words.map(u32::from_le_bytes)).collect())
}

#[cfg(test)]
mod tests {
    use serde::Serialize;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Table(#[serde(with = "super")] Vec<Record>);

    #[test]
    fn records_are_read_back_and_other_sizes_rejected() {
        let table = Table(vec![[1, u32::MAX, 3, 4], [5; 4]]);
        let bytes = postcard::to_vec(&table).unwrap();
        assert_eq!(bytes.len(), 33, "the length and 32 bytes");
        assert_eq!(postcard::from_bytes(&bytes), Ok(table));
        for length in [31, 28] {
            let mut cut = bytes.clone();
            cut[0] = length;
            assert!(postcard::from_bytes::<Table>(&cut).is_err(), "{length}");
        }
    }
}
