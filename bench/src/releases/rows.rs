//! The releases that the benchmark runs.

use ombre_tests::applications::Application::{
    self, Ariadne, Django, FastApi, Grpc, Kinto, Plain, SocketIo, SocketIoByAddress, Vite,
};
use ombre_tests::applications::Traffic;

/// One change under one kind of traffic.
pub(super) struct Row {
    pub(super) name: String,
    pub(super) change: Change,
    pub(super) traffic: Traffic,
    /// Replaces the deadline of the command line.
    pub(super) within: Option<&'static str>,
    pub(super) runs: usize,
}

/// A step from one build of an application to another.
#[derive(Clone, Copy)]
pub(super) struct Change {
    pub(super) application: Application,
    pub(super) stable: &'static str,
    pub(super) candidate: &'static str,
    /// How the answers of a broken candidate differ.
    pub(super) defect: Option<&'static str>,
}

const CHANGES: [(&str, Change); 19] = [
    (
        "django/upgrade",
        good(Django, "5.2-trusted").after("4.2-trusted"),
    ),
    ("django/login", broken(Django, "4.2", "status").after("3.2")),
    ("fastapi/streams", good(FastApi, "next")),
    ("fastapi/fix", good(FastApi, "next").after("crash")),
    ("fastapi/crash", broken(FastApi, "crash", "status")),
    ("fastapi/slow", broken(FastApi, "slow", "latency")),
    ("fastapi/empty", broken(FastApi, "empty", "shape")),
    ("graphql/field", good(Ariadne, "next")),
    ("graphql/database", broken(Ariadne, "database", "body")),
    ("graphql/mutation", broken(Ariadne, "mutation", "body")),
    ("kinto/setting", good(Kinto, "next")),
    ("kinto/history", broken(Kinto, "history", "status")),
    ("grpc/equal", good(Grpc, "next")),
    ("grpc/limit", broken(Grpc, "limit", "status")),
    ("socketio/equal", good(SocketIo, "next")),
    ("socketio/anonymous", good(SocketIoByAddress, "next")),
    ("socketio/origin", broken(SocketIo, "origin", "status")),
    ("vite/label", good(Vite, "label")),
    ("vite/fallback", broken(Vite, "fallback", "shape")),
];

/// Chromium needs far more CPU for a request than the other clients.
const BUSY_BROWSERS: Traffic = Traffic {
    rate: 6.0,
    rare: 0.0,
};

/// All rows. Those that last until the deadline come first, so that the others run beside them.
pub(super) fn all() -> Vec<Row> {
    let mut rows = vec![
        synthetic("plain/good", good(Plain, "next"), 20.0, 3),
        synthetic("plain/dead", broken(Plain, "dead", "status"), 1.0 / 3.0, 5),
    ];
    for (name, change) in CHANGES {
        let busy = if change.application == Vite {
            BUSY_BROWSERS
        } else {
            Traffic::BUSY
        };
        for (pace, traffic) in [("quiet", Traffic::QUIET), ("busy", busy)] {
            rows.push(Row {
                name: format!("{name}/{pace}"),
                change,
                traffic,
                within: None,
                runs: 1,
            });
        }
    }
    rows.sort_by_key(|row| row.change.defect.is_some());
    rows.push(Row {
        within: Some("90s"),
        ..synthetic("plain/90s", good(Plain, "next"), 20.0, 3)
    });
    rows.push(synthetic(
        "plain/fifth",
        broken(Plain, "fifth", "status"),
        20.0,
        5,
    ));
    rows
}

fn synthetic(name: &str, change: Change, rate: f64, runs: usize) -> Row {
    Row {
        name: name.to_owned(),
        change,
        traffic: Traffic { rate, rare: 0.0 },
        within: None,
        runs,
    }
}

const fn good(application: Application, candidate: &'static str) -> Change {
    Change {
        application,
        stable: "first",
        candidate,
        defect: None,
    }
}

const fn broken(application: Application, candidate: &'static str, defect: &'static str) -> Change {
    Change {
        defect: Some(defect),
        ..good(application, candidate)
    }
}

impl Change {
    const fn after(self, stable: &'static str) -> Self {
        Self { stable, ..self }
    }
}
