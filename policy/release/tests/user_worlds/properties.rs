//! Builds that lose a property of their responses, each beside the harmless worlds that look most like it.

use ombre_plan::outcomes::{Ending, Payload};

use super::json_api::{Api, Change, Exchange};

/// How a world differs from the release of an equal build.
pub(crate) type Setup = fn(&mut Api);

const ORDERS: &str = "/orders/7";

pub(crate) const HARMLESS: [(&str, Setup); 11] = [
    ("a cold process fills within the deadline", |api| {
        api.builds[0] = Change::ColdProcess;
    }),
    ("one client has an expired token", |api| {
        api.ending = |it| refused_if(it.user == 0);
    }),
    ("one client renews its token", |api| {
        api.ending = |it| refused_if(it.user == 0 && !it.is_candidate);
    }),
    ("a scanner gets 401", |api| api.scans = api.rate / 2.0),
    ("both builds refuse a tenth", |api| {
        api.ending = |it| refused_if(it.luck < 0.1);
    }),
    ("stable refuses a third for 20 s", |api| {
        api.ending =
            |it| refused_if(!it.is_candidate && it.luck < 0.3 && (100..120).contains(&it.second));
    }),
    (
        "the build cures a stable one that refuses everybody",
        |api| {
            api.ending = |it| refused_if(!it.is_candidate);
        },
    ),
    ("four callers, unchanged", four_callers),
    ("four callers, and a cold process", |api| {
        four_callers(api);
        api.builds[0] = Change::ColdProcess;
    }),
    ("one caller, whose first calls find an empty cache", |api| {
        api.users = 1.0;
        api.orders = Some(|side, _, _| serde_json::json!({ "items": vec![1; side] }));
        api.cold_orders = 30;
    }),
    ("both builds have an unknown encoding", |api| {
        api.payload = |_| Some(Payload::UnknownEncoding);
    }),
];

/// Each with what its verdict says.
pub(crate) const BUGS: [(&str, Setup, &str); 9] = [
    (
        "the access check is lost",
        |api| api.ending = |it| refused_if(!it.is_candidate && it.luck < 0.1),
        "the answer was 401",
    ),
    (
        "one endpoint loses its check of roles",
        |api| {
            api.ending = |it| match it.path == ORDERS && !it.is_candidate && it.user % 3 == 1 {
                true => Ending::Forbidden,
                false => Ending::Ok,
            };
        },
        "the answer was 403",
    ),
    (
        "forty users lose the access check",
        |api| {
            (api.users, api.skew) = (40.0, 1);
            api.ending = |it| refused_if(!it.is_candidate && it.luck < 0.1);
        },
        "the answer was 401",
    ),
    (
        "one endpoint mislabels its encoding",
        |api| api.payload = |it| is_new_order(it).then_some(Payload::Corrupt),
        "does not match its Content-Encoding",
    ),
    (
        "one endpoint has an unknown encoding",
        |api| api.payload = |it| is_new_order(it).then_some(Payload::UnknownEncoding),
        "browsers do not decode",
    ),
    (
        "one endpoint loses its body",
        |api| api.payload = |it| is_new_order(it).then_some(Payload::NoJson),
        "the JSON body is missing",
    ),
    (
        "a list stays empty",
        |api| api.builds[0] = Change::EmptyList,
        "`items` is empty",
    ),
    (
        "four callers lose a field",
        |api| {
            four_callers(api);
            api.builds[0] = Change::RenamedField;
        },
        "`total` is missing",
    ),
    (
        "one caller loses a field",
        |api| {
            api.users = 1.0;
            api.orders = Some(|side, _, _| serde_json::json!({ (["sum", "total"][side]): 5 }));
        },
        // If the caller moves only at 100%, no response of the stable build is left to name the key.
        "` is missing",
    ),
];

/// The release of a world, before its first request.
pub(crate) fn world(seed: u64, rate: f64, setup: Setup) -> Api {
    let mut api = Api::new(seed, Change::Equal);
    api.rate = rate;
    setup(&mut api);
    api
}

const fn four_callers(api: &mut Api) {
    (api.users, api.skew) = (4.0, 1);
}

const fn refused_if(is_refused: bool) -> Ending {
    if is_refused {
        Ending::Unauthorized
    } else {
        Ending::Ok
    }
}

fn is_new_order(exchange: Exchange<'_>) -> bool {
    exchange.is_candidate && exchange.path == ORDERS
}
