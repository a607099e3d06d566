//! Finds the variants that are written with a different index than they are read with.
//!
//! Serde counts a variant with `skip` or `skip_deserializing` when it writes, but not when it
//! reads, which shifts all later variants. `Deserialize` alone does not show that, so a made-up
//! command with each variant is encoded.

use std::collections::{BTreeSet, VecDeque};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::form::{Definition, Form, TypeShape, VariantId, Variants};
use super::panics::{filter_panic_hook, try_made_up};
use super::sample::{MAY_SAMPLE, RealSamples, Route, Samples};
use crate::codec;

/// Makes up a command. Returns its bytes if a proposal would fail, because they do not decode as that command.
pub(super) type Trial = fn(&mut Samples<'_>) -> Option<Vec<u8>>;

pub(super) fn trial<T: Serialize + DeserializeOwned>(samples: &mut Samples<'_>) -> Option<Vec<u8>> {
    let command = T::deserialize(samples).ok()?;
    let encoded = codec::encode("command", &command).ok()?;
    codec::encode_command(&command).is_err().then_some(encoded)
}

/// Leaves out the variants for which no command can be made up.
pub(super) fn shifted_variants(shape: &TypeShape, trial: Trial, real: &RealSamples) -> Variants {
    if !MAY_SAMPLE {
        return Variants::new();
    }

    filter_panic_hook();
    routes(shape)
        .into_iter()
        .filter_map(|(variant, route)| {
            let encoded = failing_command(trial, Samples::along(route, real))?;
            let mut is_written = false;
            shape.scan(&encoded, &mut |found| is_written |= found == variant);
            (!is_written).then_some(variant)
        })
        .collect()
}

fn failing_command(trial: Trial, mut samples: Samples<'_>) -> Option<Vec<u8>> {
    loop {
        samples.begin_run();
        let encoded = try_made_up(|| trial(&mut samples))?;

        if !samples.has_new_candidate {
            return encoded.filter(|_| samples.has_ended_route());
        }
    }
}

/// The shortest way to each variant that is stored by its position.
fn routes(shape: &TypeShape) -> Vec<(VariantId, Route)> {
    let mut routes = Vec::new();
    let mut seen = BTreeSet::new();
    let mut waiting = VecDeque::from([(&shape.root, Route::new())]);

    while let Some((form, route)) = waiting.pop_front() {
        waiting.extend(form.parts().iter().map(|part| (part, route.clone())));
        let of_type = match form {
            Form::Type(index) if seen.insert(*index) => *index,
            _ => continue,
        };

        if let Definition::Struct { fields, .. } = shape.definition(of_type) {
            waiting.extend(fields.iter().map(|field| (&field.form, route.clone())));
        }
        for (index, variant) in shape.variants_of(of_type).iter().enumerate() {
            let mut route = route.clone();
            route.push((shape.describe(form), index));

            waiting.extend(
                variant
                    .fields
                    .iter()
                    .map(|field| (&field.form, route.clone())),
            );
            routes.push((VariantId { of_type, index }, route));
        }
    }
    routes
}
