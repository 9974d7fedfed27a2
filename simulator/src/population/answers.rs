//! How one build answers the requests of one population.

use std::sync::LazyLock;

use crate::application::{Delivery, Response, ResponseEnd};
use crate::random::Random;

/// Every body is a part of this. The system maps only the pages that are read.
static ZEROS: LazyLock<Vec<u8>> = LazyLock::new(|| vec![0; 1 << 27]);
/// The origin that every request names.
pub(super) const ORIGIN: &str = "https://shop.test";

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Answers {
    pub usual: Answer,
    /// What a fraction of the requests gets instead.
    pub fault: (Answer, f64),
    /// The latency, give or take a quarter.
    pub millis: u64,
    /// A fraction that takes longer, and how long.
    pub tail: (f64, u64),
    /// Half of the bodies have a size of this many bits. The others are smaller or larger, unless all are empty.
    pub size_bits: u32,
    pub content_type: &'static str,
    /// The requests that its users send, for each one that they would send to a healthy build.
    pub calls: f64,
    /// Whether 0.1% of the other requests get a 500, and 2% a 404.
    pub has_background: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    Status(u16),
    /// A 200 after so many milliseconds.
    Late(u64),
    /// A 200 that Envoy gets in this way.
    Delivered(Delivery),
    /// None, until its client leaves.
    Abandoned,
    /// None, until the route's timeout.
    TimedOut,
    GraphqlData,
    GraphqlErrors,
    WithoutCors,
}

impl Answers {
    pub const FLAWLESS: Self = Self {
        usual: Answer::Status(200),
        fault: (Answer::Status(500), 0.0),
        millis: 20,
        tail: (0.0, 2000),
        size_bits: 15,
        content_type: "text/html",
        calls: 1.0,
        has_background: false,
    };

    /// A fraction of the requests gets another answer.
    pub const fn with(self, answer: Answer, fraction: f64) -> Self {
        Self {
            fault: (answer, fraction),
            ..self
        }
    }

    pub(super) fn draw(&self, random: &mut Random) -> Response {
        let is_faulty = random.fraction() < self.fault.1;
        let answer = match random.fraction() {
            _ if is_faulty => self.fault.0,
            ..0.001 if self.has_background => Answer::Status(500),
            ..0.021 if self.has_background => Answer::Status(404),
            _ => self.usual,
        };
        let millis = match random.fraction() < self.tail.0 {
            true => self.tail.1,
            false => (self.millis as f64 * (0.75 + 0.5 * random.fraction())) as u64,
        };
        let page = Response::with_body(self.content_type, self.body(random));
        let graphql = |body: &'static str| Response::with_body("application/json", body.as_bytes());
        let response = match answer {
            // Errors come at once.
            Answer::Status(status @ 500..) => Response::page(status),
            Answer::Status(status @ 300..400) => Response::status(status)
                .header("location", "/pages")
                .delayed(millis),
            Answer::Status(status) => Response { status, ..page }.delayed(millis),
            Answer::Late(millis) => page.delayed(millis),
            Answer::Delivered(delivery) => Response { delivery, ..page }.delayed(millis),
            Answer::Abandoned | Answer::TimedOut => page.ending(ResponseEnd::Hang),
            Answer::GraphqlData => graphql(r#"{"data":{"cart":{"total":5}}}"#).delayed(millis),
            Answer::GraphqlErrors => graphql(r#"{"errors":[{"message":"no"}]}"#).delayed(millis),
            Answer::WithoutCors => return Response { is_faulty, ..page }.delayed(millis),
        };
        Response {
            is_faulty,
            ..response
        }
        .header("access-control-allow-origin", ORIGIN)
    }

    fn body(&self, random: &mut Random) -> &'static [u8] {
        let octaves = match random.fraction() {
            _ if self.size_bits == 0 => return &[],
            ..0.2 => -5,
            ..0.3 => 4,
            ..0.5 => -1,
            _ => 0,
        };
        &ZEROS[..(1 << self.size_bits.saturating_add_signed(octaves)) * 3 / 4]
    }
}
