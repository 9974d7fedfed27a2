//! A build that turns old apps away on purpose needs one declaration, which excuses nothing else.

use ombre_release::samples::Ending::{ClientError, Redirect};

use super::seeds;
use super::site::{OK, Reply, Site, Verdict, reply, word};
use crate::random::Random;

/// How the build answers current apps at `GET /api/items`.
const UNCHANGED: Reply = OK;

#[derive(Clone, Copy)]
struct Api {
    prefix: &'static str,
    paths: u64,
    status: u16,
}

const OLD_APPS: Api = Api {
    prefix: "/api",
    paths: 12,
    status: 426,
};

const fn refusal(client_error: u16) -> Reply {
    Reply {
        client_error,
        ..reply(ClientError)
    }
}

impl Api {
    /// At 20 requests/s, a fifth of them forms. A fifth of the users has an old app, and both builds answer 1% with 400.
    fn release(self, seed: u64, items: Reply, declared: &[String]) -> Site {
        let mut random = Random((seed << 32) + declared.len() as u64);
        let mut site = Site::new(seed, |_, _| {});
        site.declare(declared);
        while site.second < 900 && site.verdict() == Verdict::Running {
            for _ in 0..random.arrivals(20.0) {
                let (user, path) = (random.next() % 2000, random.next() % self.paths);
                let (line, usual) = match random.next() % 10 {
                    0 => ("GET /".to_owned(), OK),
                    1 => (format!("GET {}/items", self.prefix), OK),
                    2 | 3 => (
                        format!("POST {}/{}", self.prefix, word(path)),
                        reply(Redirect),
                    ),
                    _ => (format!("GET {}/{}", self.prefix, word(path)), OK),
                };
                let replies = match () {
                    () if random.fraction() < 0.01 => [refusal(400); 2],
                    () if user % 5 == 0 && line != "GET /" => [refusal(self.status), usual],
                    () if line.ends_with("/items") => [items, usual],
                    () => [usual; 2],
                };
                site.send(Some(user), &line, replies);
            }
            site.tick();
        }
        site
    }

    fn needs(self, seed: u64, expected: &str) -> Vec<String> {
        let first = self.release(seed, UNCHANGED, &[]);
        let declared = first.member().release.record.changes.clone();
        assert_eq!(declared, [expected], "seed {seed}");
        assert_eq!(
            self.release(seed, UNCHANGED, &declared).verdict(),
            Verdict::Promoted,
            "seed {seed}"
        );
        declared
    }
}

#[test]
fn one_declaration_excuses_only_its_status() {
    for seed in seeds(0..2) {
        let declared = OLD_APPS.needs(seed, "/api/** only 426");
        for bug in [refusal(422), reply(Redirect), Reply { bytes: 0, ..OK }] {
            let verdict = OLD_APPS.release(seed, bug, &declared).verdict();
            assert!(
                matches!(verdict, Verdict::RolledBack | Verdict::Inconclusive),
                "seed {seed}: {bug:?}"
            );
        }
    }
}

mod long {
    use super::*;

    #[test]
    fn one_declaration_suffices_for_any_paths_and_status() {
        for seed in seeds(0..5) {
            Api {
                paths: 60,
                ..OLD_APPS
            }
            .needs(seed, "/api/** only 426");
            Api {
                prefix: "",
                ..OLD_APPS
            }
            .needs(seed, "/** only 426");
            Api {
                status: 410,
                ..OLD_APPS
            }
            .needs(seed, "/api/** only 410");
        }
    }
}
