use ombre_plan::routing::LAST_KNOWN_PATH;

use super::*;
use crate::host::fake::FakeHost;

fn candidates(host: &FakeHost) -> [Candidate<FakeHost>; 2] {
    host.advance(1_000_000);
    [1, 2].map(|seed| {
        let config = br#"{"cluster": "controller", "secret": "0123456789abcdef"}"#;
        let config = EntryConfig::parse(config).expect("valid");
        let host = FakeHost {
            seed,
            ..host.clone()
        };
        Candidate::new(host, config, "edge".to_owned(), Switches::default())
    })
}

#[test]
fn one_candidate_polls_while_it_renews_its_lease() {
    let host = FakeHost::default();
    let mut all = candidates(&host);
    for _ in 0..20 {
        all.iter_mut().for_each(Candidate::on_tick);
        host.advance(250);
    }
    assert_eq!(all.map(|it| it.poller.is_some()), [true, false]);
    let path = (":path".to_owned(), LAST_KNOWN_PATH.to_owned());
    let (last_known, sent): (Vec<_>, Vec<_>) = host
        .sent
        .take()
        .into_iter()
        .partition(|call| call.headers.contains(&path));
    assert_eq!(last_known.len(), 1, "the controller does not answer");
    assert_eq!(sent.len(), 2, "one poll for each document");
    let by_match = ("x-ombre-routing".to_owned(), "match".to_owned());
    assert!(sent.iter().all(|poll| poll.headers.contains(&by_match)));
}

#[test]
fn another_candidate_takes_over() {
    for (name, resigns, after_ms, takes_over) in [
        ("from one that resigned", true, 0, true),
        ("not from one that is late", false, 900, false),
        ("from one that is silent", false, 1000, true),
    ] {
        let host = FakeHost::default();
        let [mut first, mut second] = candidates(&host);
        first.on_tick();
        if resigns {
            first.resign();
        }
        host.advance(after_ms);
        second.on_tick();
        assert_eq!(second.poller.is_some(), takes_over, "{name}");
        first.on_response(1, b"304", Vec::new);
        assert_eq!(first.poller.is_some(), !takes_over, "{name}");
    }
}
