//! Compares the text of an object with its size limits, without storing any of it.

use super::schema::{Limits, any};
use crate::review::field::FieldError;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::borrow::Cow;
use std::fmt;

/// Maximum number of characters of a key in a path.
const SHOWN: usize = 64;

/// The state of one check.
pub(super) struct Walk {
    /// Number of values that may follow.
    left: usize,
    /// Number of errors that may follow.
    errors_left: usize,
    over: Vec<FieldError>,
}

/// A value with its limits.
struct BoundedValue<'w> {
    limits: &'w Limits,
    walk: &'w mut Walk,
}

impl Walk {
    pub(super) fn new(values: usize, errors: usize) -> Self {
        Self {
            left: values,
            errors_left: errors,
            over: Vec::new(),
        }
    }

    /// Checks `text`. Returns an error if it is not JSON, or as soon as enough errors are known.
    pub(super) fn object(&mut self, limits: &Limits, text: &str) -> Result<(), serde_json::Error> {
        let mut text = serde_json::Deserializer::from_str(text);
        let at = BoundedValue { limits, walk: self };
        at.deserialize(&mut text).map(drop)
    }

    pub(super) fn into_errors(self) -> Vec<FieldError> {
        let mut errors = self.over;
        for error in &mut errors {
            let path = error.path.strip_prefix('.').map(ToOwned::to_owned);
            if let Some(path) = path {
                error.path = Cow::Owned(path);
            }
        }
        errors
    }

    /// Records an error; fails when there are enough.
    fn refuse<E: Error>(&mut self, error: FieldError) -> Result<(), E> {
        self.over.push(error);
        self.errors_left = self.errors_left.saturating_sub(1);
        if self.errors_left == 0 {
            return Err(E::custom("too many fields exceed their limits"));
        }
        Ok(())
    }

    /// Counts one value.
    fn step<E: Error>(&mut self) -> Result<(), E> {
        let Some(left) = self.left.checked_sub(1) else {
            // Only the innermost field is reported.
            let why = "holds more values than an object of this kind can have";
            self.errors_left = 1;
            return self.refuse(FieldError::too_many("", why));
        };
        self.left = left;
        Ok(())
    }

    /// Prepends a path segment to the errors since `before`.
    fn below(&mut self, before: usize, segment: impl Fn() -> String) {
        for error in self.over.iter_mut().skip(before) {
            error.path = Cow::Owned(format!("{}{}", segment(), error.path));
        }
    }
}

impl<'de> DeserializeSeed<'de> for BoundedValue<'_> {
    /// Size of a string in bytes; 0 for other values.
    type Value = usize;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<usize, D::Error> {
        self.walk.step()?;
        let Some(most) = self.limits.values else {
            return deserializer.deserialize_any(self);
        };
        let whole = self.walk.left;
        let share = whole.min(most);
        self.walk.left = share;
        let walk = &mut *self.walk;
        let walked = deserializer.deserialize_any(BoundedValue {
            limits: self.limits,
            walk,
        });
        self.walk.left = whole - (share - self.walk.left);
        walked
    }
}

impl BoundedValue<'_> {
    fn number<E: Error>(self, number: f64) -> Result<usize, E> {
        let Some(most) = self.limits.most.filter(|most| number > *most) else {
            return Ok(0);
        };
        let why = format!("should be less than or equal to {most}");
        let error = FieldError::invalid("", &number.to_string(), why);
        self.walk.refuse(error).map(|()| 0)
    }
}

impl<'de> Visitor<'de> for BoundedValue<'_> {
    type Value = usize;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E: Error>(self) -> Result<usize, E> {
        Ok(0)
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<usize, E> {
        Ok(0)
    }

    #[allow(
        clippy::cast_precision_loss,
        reason = "bounds are small, and a number near one is exact"
    )]
    fn visit_u64<E: Error>(self, number: u64) -> Result<usize, E> {
        self.number(number as f64)
    }

    #[allow(
        clippy::cast_precision_loss,
        reason = "bounds are small, and a number near one is exact"
    )]
    fn visit_i64<E: Error>(self, number: i64) -> Result<usize, E> {
        self.number(number as f64)
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<usize, E> {
        self.number(number)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<usize, E> {
        // A string has at most as many characters as bytes.
        if let Some(most) = self.limits.length.filter(|most| text.len() > *most)
            && text.chars().count() > most
        {
            let why = format!("may not be longer than {most} characters");
            self.walk.refuse(FieldError::too_long("", why))?;
        }
        Ok(text.len())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<usize, A::Error> {
        let Self { limits, walk } = self;
        let item = limits.item.as_deref().unwrap_or_else(|| any());
        let most = limits.items.unwrap_or(usize::MAX);
        let mut count = 0;
        while count < most {
            let before = walk.over.len();
            let walk = &mut *walk;
            let walked = list.next_element_seed(BoundedValue {
                limits: item,
                walk: &mut *walk,
            });
            walk.below(before, || format!("[{count}]"));
            if walked?.is_none() {
                return Ok(0);
            }
            count += 1;
        }
        // The remaining items are only counted.
        while list.next_element::<IgnoredAny>()?.is_some() {
            count += 1;
        }
        if count > most {
            let why = format!("{count}: must have at most {most} items");
            walk.refuse(FieldError::too_many("", why))?;
        }
        Ok(0)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<usize, A::Error> {
        let Self { limits, walk } = self;
        let (mut count, mut bytes) = (0_usize, 0_usize);
        while let Some(key) = map.next_key_seed(Key)? {
            let field = limits.fields.get(key.as_ref());
            let entry = field.or(limits.entry.as_deref()).unwrap_or_else(|| any());
            let before = walk.over.len();
            let walk = &mut *walk;
            let walked = map.next_value_seed(BoundedValue {
                limits: entry,
                walk: &mut *walk,
            });
            walk.below(before, || segment(&key, field.is_some()));
            bytes = bytes.saturating_add(key.len()).saturating_add(walked?);
            count += 1;
        }
        if let Some(most) = limits.entries.filter(|most| count > *most) {
            let why = format!("{count}: must have at most {most} entries");
            walk.refuse(FieldError::too_many("", why))?;
        }
        if let Some(most) = limits.bytes.filter(|most| bytes > *most) {
            let why = format!("may not be larger than {most} bytes together");
            walk.refuse(FieldError::too_long("", why))?;
        }
        Ok(0)
    }
}

/// One segment of a path.
fn segment(key: &str, is_field: bool) -> String {
    let shown: String = key.chars().take(SHOWN).collect();
    if is_field {
        format!(".{shown}")
    } else {
        format!("[{shown}]")
    }
}

/// A key of a map. It is copied only if it contains escapes.
struct Key;

impl<'de> DeserializeSeed<'de> for Key {
    type Value = Cow<'de, str>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<'de> Visitor<'de> for Key {
    type Value = Cow<'de, str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_borrowed_str<E: Error>(self, key: &'de str) -> Result<Self::Value, E> {
        Ok(Cow::Borrowed(key))
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<Self::Value, E> {
        Ok(Cow::Owned(key.to_owned()))
    }
}
