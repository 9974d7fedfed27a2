//! One module for each table, in SQL that both databases accept.

pub(crate) mod access_files;
pub(crate) mod audit;
pub(crate) mod columns;
pub(crate) mod history;
pub(crate) mod overrides;
pub(crate) mod policies;
pub(crate) mod published;
pub(crate) mod releases;
pub(crate) mod revisions;
pub(crate) mod series;
pub(crate) mod serving_envoys;
pub(crate) mod sessions;
pub(crate) mod sync_log;
pub(crate) mod xds_clusters;
