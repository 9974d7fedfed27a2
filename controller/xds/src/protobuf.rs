//! Builds Envoy's protobuf messages. They are non-exhaustive, so no struct expression can create one.

/// A message with these fields. The others have their defaults, or the values of the message after `..`.
#[macro_export]
macro_rules! proto {
    ($type:path { $($field:ident $(: $value:expr)?),* $(,)? }) => {
        $crate::proto!($type { $($field $(: $value)?,)* ..Default::default() })
    };
    ($type:path { $($field:ident $(: $value:expr)?,)* ..$base:expr }) => {{
        let mut message: $type = $base;
        $(message.$field = $crate::proto!(@value $field $($value)?);)*
        message
    }};
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
}
