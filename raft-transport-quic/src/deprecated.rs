//! The former names of renamed items. Programs that use them still compile.

#[doc(hidden)]
#[deprecated(note = "use `AuthFailure`")]
pub type Distrust = crate::AuthFailure;

#[cfg(test)]
#[expect(deprecated, reason = "the former names are tested")]
mod tests {
    use std::any::TypeId;

    #[test]
    fn former_names_name_the_same_types() {
        assert_eq!(
            TypeId::of::<crate::Distrust>(),
            TypeId::of::<crate::AuthFailure>()
        );
    }
}
