//! Fifteen kinds of ordinary commit to a shop, each beside the bug that looks most like it.

use ombre_plan::outcomes::Content::{self, Html, Json, Media, Other, Text};
use ombre_plan::outcomes::Ending::{
    self, ClientError, NotFound, Redirect, ServerError, Unauthorized,
};

use super::site::{OK, Reply, word};
use crate::random::Random;

/// The requests of one visit, as a build answers them.
pub(crate) struct Visit {
    pub(crate) calls: Vec<(String, Reply)>,
    /// From 0 to 1, and the same for a whole release: how large the commit's change is.
    size: f64,
    /// From 0 to 1.
    luck: f64,
}

/// What a build does differently from the stable one.
pub(crate) type Change = fn(&mut Visit);

pub(crate) struct Commit {
    pub(crate) name: &'static str,
    /// Whether it cannot be told from a bug, so that ombre may ask for a declaration.
    pub(crate) is_ambiguous: bool,
    pub(crate) change: Change,
    pub(crate) bug: (&'static str, Change),
}

const HOME: &str = "GET /";
const ITEMS: &str = "GET /api/items";
const CART: &str = "GET /cart";
const ADD: &str = "POST /cart/items";
const REMOVE: &str = "DELETE /cart/items/7";
const COMMENT: &str = "POST /comments";
const FEED: &str = "GET /feed/atom.xml";
const STOCK: &str = "GET /api/stock";
const HELP: &str = "GET /help/";
const ICON: &str = "GET /icons/";

pub(crate) const COMMITS: [Commit; 15] = [
    Commit {
        name: "adds an endpoint",
        is_ambiguous: false,
        change: |it| {
            let millis = it.between(10, 300);
            it.add(
                HOME,
                "GET /api/offers",
                Reply {
                    millis,
                    ..body(Json, 120)
                },
            );
        },
        bug: ("which fails", |it| {
            it.add(HOME, "GET /api/offers", status(ServerError))
        }),
    },
    Commit {
        name: "adds a form and a beacon",
        is_ambiguous: false,
        change: |it| {
            it.add(CART, "POST /cart/coupon", status(Redirect));
            it.add(HOME, "POST /beacon", body(Other, 0));
        },
        bug: ("and breaks the old form", |it| it.answer(ADD, OK)),
    },
    Commit {
        name: "adds images to a page",
        is_ambiguous: false,
        change: |it| {
            for _ in 0..it.between(1, 20) {
                it.add(HOME, "GET /images/team.jpg", body(Media, 200_000));
            }
        },
        bug: ("and serves HTML for the icons", |it| it.answer(ICON, OK)),
    },
    Commit {
        name: "adds a file beside others",
        is_ambiguous: false,
        change: |it| it.add(HOME, "GET /icons/banner.png", body(Media, 90_000)),
        bug: ("and truncates the others", |it| {
            it.answer(ICON, body(Media, 130))
        }),
    },
    Commit {
        name: "adds a field",
        is_ambiguous: false,
        change: |it| it.answer(ITEMS, body(Json, it.between(21_000, 40_000))),
        bug: ("and loses the tenant filter", |it| {
            it.answer(ITEMS, body(Json, 900_000))
        }),
    },
    Commit {
        name: "makes things faster",
        is_ambiguous: false,
        change: |it| {
            let is_cached = it.luck < 0.9;
            it.calls
                .retain(|(line, _)| !(is_cached && line.starts_with(ICON)));
            it.delay("", it.between(2, 15));
        },
        bug: ("by answering nothing", |it| {
            it.answer(
                ITEMS,
                Reply {
                    millis: 2,
                    ..body(Json, 0)
                },
            )
        }),
    },
    Commit {
        name: "answers 204 to a write",
        is_ambiguous: false,
        change: |it| it.answer(REMOVE, body(Other, 0)),
        bug: ("or an empty 200", |it| it.answer(REMOVE, body(Json, 0))),
    },
    Commit {
        name: "slows one endpoint a little",
        is_ambiguous: false,
        change: |it| it.delay(ITEMS, 90),
        bug: ("or a lot", |it| it.delay(ITEMS, 600)),
    },
    Commit {
        name: "renames pages with a 301",
        is_ambiguous: true,
        change: |it| {
            it.answer(HELP, status(Redirect));
            it.add(HELP, "GET /support/17", OK);
        },
        bug: ("and sends the cart to the login", |it| {
            it.answer(CART, status(Redirect))
        }),
    },
    Commit {
        name: "removes a feed",
        is_ambiguous: true,
        change: |it| it.answer(FEED, status(NotFound)),
        bug: ("and the cart", |it| it.answer(CART, status(NotFound))),
    },
    Commit {
        name: "rejects spam with 400",
        is_ambiguous: true,
        change: |it| {
            if it.luck < 0.2 + 0.6 * it.size {
                it.answer(COMMENT, status(ClientError));
            }
        },
        bug: ("and every order", |it| it.answer(ADD, status(ClientError))),
    },
    Commit {
        name: "puts pages behind a login",
        is_ambiguous: true,
        change: |it| it.answer(HELP, status(Unauthorized)),
        bug: ("and the public API", |it| {
            it.answer(ITEMS, status(Unauthorized))
        }),
    },
    Commit {
        name: "corrects a content type",
        is_ambiguous: true,
        change: |it| it.answer(STOCK, body(Json, 300)),
        bug: ("and serves HTML for the API", |it| it.answer(ITEMS, OK)),
    },
    Commit {
        name: "paginates a list",
        is_ambiguous: true,
        change: |it| it.answer(ITEMS, body(Json, 1000)),
        bug: ("to an empty list", |it| it.answer(ITEMS, body(Json, 2))),
    },
    Commit {
        name: "adds a slow check to a write",
        is_ambiguous: true,
        change: |it| it.delay(ADD, it.between(250, 1500)),
        bug: ("or to every request", |it| it.delay("", 600)),
    },
];

/// A 5xx at an endpoint that no commit changes.
pub(crate) const BROKEN_CART: Change = |it| it.answer(CART, status(ServerError));

impl Visit {
    /// The mean number of requests to the stable build.
    pub(crate) const REQUESTS: f64 = 1.3;

    /// A visit to the stable build.
    pub(crate) fn draw(size: f64, random: &mut Random) -> Self {
        let page = body(Html, 9000);
        let (line, reply) = match random.next() % 20 {
            0..5 => (HOME, page),
            5..9 => (ITEMS, body(Json, 20_000)),
            9..12 => (CART, page),
            12..14 => (ADD, status(Redirect)),
            14 => (REMOVE, body(Json, 200)),
            15 => (COMMENT, body(Json, 400)),
            16 => (FEED, body(Text, 30_000)),
            17 => (STOCK, body(Text, 300)),
            _ => (&*format!("{HELP}{}", word(random.next() % 60)), page),
        };
        let mut visit = Self {
            calls: vec![(line.to_owned(), reply)],
            size,
            luck: random.fraction(),
        };
        visit.add(CART, "GET /icons/cart.png", body(Media, 3000));
        visit.add(CART, "GET /icons/card.png", body(Media, 5000));
        visit
    }

    /// Only a few feed readers ask for it, so its name stays hidden.
    pub(crate) fn is_feed(&self) -> bool {
        self.calls[0].0 == FEED
    }

    fn between(&self, least: u64, most: u64) -> u64 {
        least + ((most - least) as f64 * self.size) as u64
    }

    /// Lets a page make one more request.
    fn add(&mut self, page: &str, line: &str, reply: Reply) {
        let first = &self.calls[0].0;
        if first == page || page == HELP && first.starts_with(HELP) {
            self.calls.push((line.to_owned(), reply));
        }
    }

    fn answer(&mut self, start: &str, reply: Reply) {
        self.replies(start).for_each(|it| *it = reply);
    }

    fn delay(&mut self, start: &str, millis: u64) {
        self.replies(start).for_each(|it| it.millis = millis);
    }

    fn replies(&mut self, start: &str) -> impl Iterator<Item = &mut Reply> {
        let calls = self.calls.iter_mut();
        calls.filter_map(move |(line, reply)| line.starts_with(start).then_some(reply))
    }
}

const fn body(content: Content, bytes: u64) -> Reply {
    Reply {
        content,
        bytes,
        ..status(Ending::Ok)
    }
}

const fn status(ending: Ending) -> Reply {
    Reply {
        ending,
        millis: 30,
        ..OK
    }
}
