#![expect(clippy::unwrap_used, reason = "a test that cannot go on must stop")]

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use super::*;

const NOW: u64 = 1_800_000_000_000;

fn key(issuer: &str) -> ContextKey {
    ContextKey::derive(UnitKey::new([7; 16]), issuer)
}

fn facts() -> ContextFacts {
    ContextFacts {
        issued_ms: NOW,
        ..ContextFacts::default()
    }
}

fn seal(facts: ContextFacts, unit: &[u8], groups: &[u8]) -> Vec<u8> {
    key("shop")
        .seal(facts, unit, groups, &mut [0; MAX_TEXT])
        .unwrap()
        .to_vec()
}

fn open(text: &[u8], key: &ContextKey, now_ms: u64) -> Result<Context, ContextError> {
    let mut context = Context::default();
    context.open(text, [(3, key)].into_iter(), now_ms)?;
    Ok(context)
}

#[test]
fn context_needs_its_issuer_its_secret_and_its_day() {
    use ContextError::{Expired, Invalid};

    let text = seal(facts(), b"1234567", b"");
    let other_secret = ContextKey::derive(UnitKey::new([8; 16]), "shop");
    for (name, key, now_ms, error) in [
        ("at once", key("shop"), NOW, None),
        ("last moment", key("shop"), NOW + LIFETIME_MS - 1, None),
        ("slow clock", key("shop"), NOW - 60_000, None),
        ("a day later", key("shop"), NOW + LIFETIME_MS, Some(Expired)),
        (
            "without a clock, as in explain",
            key("shop"),
            0,
            Some(Expired),
        ),
        ("other issuer", key("blog"), NOW, Some(Invalid)),
        ("other secret", other_secret, NOW, Some(Invalid)),
    ] {
        assert_eq!(open(&text, &key, now_ms).err(), error, "{name}");
    }
}

#[test]
fn length_hides_ordinary_units() {
    for unit in ["", "7", "123e4567-e89b-12d3-a456-426614174000"] {
        assert_eq!(seal(facts(), unit.as_bytes(), b"").len(), 134, "{unit}");
    }
}

#[test]
fn requests_of_one_user_share_only_the_issuer() {
    let [first, second] = [NOW, NOW + 1].map(|issued_ms| {
        let text = seal(
            ContextFacts {
                issued_ms,
                ..facts()
            },
            b"1234567",
            b"",
        );
        URL_SAFE_NO_PAD.decode(text).unwrap()
    });
    let equal_words = first
        .chunks(4)
        .zip(second.chunks(4))
        .filter(|(one, other)| one == other);
    assert_eq!(equal_words.count(), 1);
}

#[test]
fn largest_context_fits() {
    let most = u32::MAX;
    let pin = postcard::to_vec(&(most, most, Some(most), Some((most, most)), Some(most))).unwrap();
    let facts = ContextFacts {
        pin: Some(postcard::from_bytes(&pin).unwrap()),
        cookie: Some(MintedCookie::New),
        ..facts()
    };
    let text = seal(facts, &[b'u'; 256], &[1; 64]);
    assert_eq!(open(&text, &key("shop"), NOW).unwrap().facts, facts);
}

proptest! {
    #[test]
    fn context_opens_as_it_was_sealed(unit in vec(any::<u8>(), 0..=256), tags in vec(any::<u32>(), 0..=16)) {
        let groups = Vec::from_iter(tags.iter().flat_map(|tag| tag.to_le_bytes()));
        let context = open(&seal(facts(), &unit, &groups), &key("shop"), NOW).unwrap();
        prop_assert_eq!(context.unit().unwrap_or_default(), unit);
        prop_assert_eq!(Vec::from_iter(context.groups()), tags);
    }

    #[test]
    fn any_damage_makes_it_invalid(at: Index, flipped in 1..=u8::MAX, more in "[A-Za-z0-9_=%-]{1,900}") {
        let text = seal(facts(), b"1234567", b"");
        let mut changed = text.clone();
        *at.get_mut(&mut changed) ^= flipped;
        let cut = text[..at.index(text.len())].to_vec();
        let extended = [&text, more.as_bytes()].concat();
        for damaged in [changed, cut, extended, more.into_bytes()] {
            prop_assert_eq!(open(&damaged, &key("shop"), NOW).err(), Some(ContextError::Invalid));
        }
    }
}
