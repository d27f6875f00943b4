//! The entry `service-splitter`: divides the requests for a service by weights.

use std::collections::BTreeSet;

use quorate_consul_catalog::limits::check_count;
use quorate_consul_catalog::refusal::Refusal;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::fields::{Meta, check_meta, check_service_name, is_default, refuse_if};

/// Of one splitter, together with the splitters to which it leads.
pub(crate) const SPLITS_MAX: usize = 256;

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Splitter {
    pub(crate) name: String,
    pub(crate) splits: Vec<Split>,
    #[serde(skip_serializing_if = "is_default")]
    meta: Meta,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Split {
    pub(crate) weight: Weight,
    /// Empty for the splitter's own.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) service: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) service_subset: String,
}

/// A share in hundredths of a percent. JSON has it as a percentage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weight(pub u32);

impl Weight {
    const WHOLE: u32 = 10_000;

    /// This share of another share.
    pub(crate) fn of(self, outer: Self) -> Self {
        Self((self.0 * outer.0 + Self::WHOLE / 2) / Self::WHOLE)
    }

    fn percent(self) -> f64 {
        f64::from(self.0) / 100.0
    }
}

impl Serialize for Weight {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 % 100 {
            0 => serializer.serialize_u32(self.0 / 100),
            _ => serializer.serialize_f64(self.percent()),
        }
    }
}

impl<'de> Deserialize<'de> for Weight {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match f64::deserialize(deserializer)? {
            percent @ 0.0..=100.0 => Ok(Self((percent * 100.0).round() as u32)),
            other => Err(D::Error::custom(format!("expected a number from 0 to 100, not {other}"))),
        }
    }
}

impl Splitter {
    pub(crate) fn normalize(&mut self) -> Result<(), Refusal> {
        check_service_name("Name", &self.name)?;
        refuse_if(self.splits.is_empty(), "no splits configured")?;
        check_count("splits", self.splits.len(), SPLITS_MAX)?;
        let mut seen = BTreeSet::new();
        for (place, split) in self.splits.iter().enumerate() {
            let (service, subset) = (self.service_of(split), &split.service_subset);
            check_service_name(&format!("Splits[{place}].Service"), service)?;
            refuse_if(
                !seen.insert((service.to_ascii_lowercase(), subset)),
                format_args!(
                    "split destination occurs more than once: service={service:?}, subset={subset:?} \
                     (in Splits[{place}])"
                ),
            )?;
        }
        let sum = Weight(self.splits.iter().map(|split| split.weight.0).sum());
        refuse_if(
            sum.0 != Weight::WHOLE,
            format_args!("the sum of all split weights must be 100, not {}", sum.percent()),
        )?;
        check_meta(&self.meta)
    }

    pub(crate) fn service_of<'a>(&'a self, split: &'a Split) -> &'a str {
        if split.service.is_empty() { &self.name } else { &split.service }
    }
}
