//! Recognizes crawlers and health checks by their `User-Agent`.

/// What crawlers, link previews and headless browsers have in `User-Agent`, other than `bot`.
pub const CRAWLERS: &[&str] = &[
    "crawl",
    "spider",
    "slurp",
    "scrapy",
    "archiver",
    "facebookexternalhit",
    "meta-external",
    "whatsapp/",
    "mediapartners",
    "googleother",
    "-google",
    "google-inspection",
    "google-read",
    "google-site",
    "bingpreview",
    "chatgpt-user",
    "claude-user",
    "perplexity-user",
    "headlesschrome",
    "lighthouse",
];
const PROBES: &[&str] = &[
    "probe",
    "healthcheck",
    "health-check",
    "health check",
    "envoy/hc",
    "googlehc",
    "blackbox",
    "prometheus",
    "pingdom",
    "uptime",
    "statuscake",
    "synthetic",
    "zabbix",
    "nagios",
    "check_http",
    "traffic-manager",
    "traffic manager",
    "load balancer agent",
    "alwayson",
    "appinsights",
    "site24x7",
    "checkly",
    "newrelicpinger",
    "datadog agent",
    "elastic-heartbeat",
    "nodeping",
    "updown.io",
    "gatus/",
    "monit/",
    "icinga",
    "prtg",
    "freshping",
    "hetrixtools",
    "ohdear",
    "catchpoint",
    "thousandeyes",
];
const BOT: &str = "bot";
/// The first three bytes of all words, as a Bloom filter. Most positions of a browser's agent need no other comparison.
const PREFIXES: [u128; 4] = [prefixes(0), prefixes(1), prefixes(2), prefixes(3)];

/// Whether no person is behind this agent.
pub(crate) fn is_robot(agent: &[u8]) -> bool {
    has_word(agent, &[CRAWLERS, PROBES, &[BOT]])
}

/// Whether this agent is a health check or a monitor.
pub(crate) fn is_monitor(agent: &[u8]) -> bool {
    has_word(agent, &[PROBES])
}

fn has_word(agent: &[u8], lists: &[&[&str]]) -> bool {
    let mut rest = agent;
    while let [_, after @ ..] = rest {
        let begins_with = |word: &str| {
            rest.get(..word.len())
                .is_some_and(|start| start.eq_ignore_ascii_case(word.as_bytes()))
        };
        let may_match = (0..)
            .zip(PREFIXES)
            .all(|(round, known)| known & prefix_bit(rest, round) != 0);
        if may_match && begins_with("cubot") {
            // A make of phones.
            rest = rest.get(5..).unwrap_or_default();
        } else if may_match
            && lists
                .iter()
                .copied()
                .flatten()
                .any(|word| begins_with(word))
        {
            return true;
        } else {
            rest = after;
        }
    }
    false
}

const fn prefixes(round: u32) -> u128 {
    bits(CRAWLERS, round) | bits(PROBES, round) | bits(&[BOT, "cubot"], round)
}

const fn bits(words: &[&str], round: u32) -> u128 {
    match words {
        [] => 0,
        [word, rest @ ..] => prefix_bit(word.as_bytes(), round) | bits(rest, round),
    }
}

const fn prefix_bit(text: &[u8], round: u32) -> u128 {
    let [a, b, c, ..] = *text else { return 0 };
    let folded = u32::from_le_bytes([a, b, c, 0]) | 0x20_20_20;
    1 << ((folded.wrapping_mul(0x9E37_79B1) >> (25 - 7 * round)) & 127)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_balancers_and_uptime_checks_are_monitors() {
        for (agent, expected) in [
            (
                "Mozilla/5.0 (compatible; Cloudflare-Traffic-Manager/1.0)",
                true,
            ),
            ("Azure Traffic Manager Endpoint Monitor", true),
            ("Load Balancer Agent", true),
            ("Edge Health Probe", true),
            ("Amazon-Route53-Health-Check-Service", true),
            ("Datadog Agent/5.10.1", true),
            ("Site24x7", true),
            ("Monit/5.33.0", true),
            ("BabyMonitor/2.1 CFNetwork/1490", false),
            ("Amazon CloudFront", false),
            ("Go-http-client/1.1", false),
            ("Googlebot/2.1", false),
        ] {
            assert_eq!(is_monitor(agent.as_bytes()), expected, "{agent}");
        }
    }

    #[test]
    fn crawlers_and_probes_are_robots() {
        for (agent, expected) in [
            ("Mozilla/5.0 (compatible; Googlebot/2.1)", true),
            ("AhrefsBOT", true),
            ("kube-probe/1.34", true),
            ("ELB-HealthChecker/2.0", true),
            ("Envoy/HC", true),
            (
                "Mozilla/5.0 (Linux; Android 10; CUBOT X30) Chrome/120.0 Mobile",
                false,
            ),
            (
                "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
                false,
            ),
            ("python-requests/2.32", false),
            ("", false),
        ] {
            assert_eq!(is_robot(agent.as_bytes()), expected, "{agent}");
        }
    }
}
