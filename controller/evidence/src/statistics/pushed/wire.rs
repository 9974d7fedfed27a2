//! A scrape as controllers forward it. Controllers of other releases read the same bytes, so the format has no room for
//! another field: the [`Signs`] and the hosts travel as the name of a route, which those controllers never look up.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_delivery::policies::hosts::EnvoyHosts;
use serde::ser::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::statistics::scrape::{ClusterTotals, Scrape, Signs};

/// No route's name begins with this.
const MARK: char = '\0';

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Extras {
    hosts: Arc<EnvoyHosts>,
    overflows: BTreeMap<u32, u64>,
    /// The signs that are not all zero, by the name of their cluster or route.
    clusters: BTreeMap<String, Signs>,
    routes: BTreeMap<String, Signs>,
}

pub(super) fn serialize<S: Serializer>(scrape: &Scrape, serializer: S) -> Result<S::Ok, S::Error> {
    let mut totals = scrape.clusters.values();
    // It came from a controller that reads no signs, which is not the same as signs of zero.
    if !scrape.clusters.is_empty() && totals.all(|totals| totals.signs.is_none()) {
        return scrape.serialize(serializer);
    }
    let extras = Extras {
        hosts: Arc::clone(&scrape.hosts),
        overflows: scrape.hosts.overflows.clone(),
        clusters: gathered(&scrape.clusters),
        routes: gathered(&scrape.routes),
    };
    let extras = serde_json::to_string(&extras).map_err(S::Error::custom)?;
    let mut scrape = scrape.clone();
    let name = format!("{MARK}{extras}");
    scrape.routes.insert(name, ClusterTotals::default());
    scrape.serialize(serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Scrape, D::Error> {
    let mut scrape = Scrape::deserialize(deserializer)?;
    let mut extras: Option<Extras> = None;
    scrape.routes.retain(|name, _| {
        let json = name.strip_prefix(MARK);
        if let Some(json) = json {
            extras = serde_json::from_str(json).ok();
        }
        json.is_none()
    });
    if let Some(extras) = extras {
        scrape.hosts = extras.hosts;
        Arc::make_mut(&mut scrape.hosts).overflows = extras.overflows;
        spread(&extras.clusters, &mut scrape.clusters);
        spread(&extras.routes, &mut scrape.routes);
    }
    Ok(scrape)
}

fn gathered(totals: &BTreeMap<String, ClusterTotals>) -> BTreeMap<String, Signs> {
    let signs = totals.iter().filter_map(|(name, totals)| {
        let signs = totals.signs.filter(|signs| *signs != Signs::default())?;
        Some((name.clone(), signs))
    });
    signs.collect()
}

fn spread(signs: &BTreeMap<String, Signs>, totals: &mut BTreeMap<String, ClusterTotals>) {
    for (name, totals) in totals {
        totals.signs = Some(signs.get(name).copied().unwrap_or_default());
    }
}
