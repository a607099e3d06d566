//! The former names of renamed items. Programs that use them still compile.

// A type alias is no constructor and no pattern. This import adds both, and the alias shadows its type.
mod constructors {
    #[doc(hidden)]
    pub use crate::LimitReached as Full;
}
pub use constructors::*;

#[doc(hidden)]
#[deprecated(note = "use `IncomingStream`")]
pub type Caller = crate::IncomingStream;
#[doc(hidden)]
#[deprecated(note = "use `AuthFailure`")]
pub type Distrust = crate::AuthFailure;
#[doc(hidden)]
#[deprecated(note = "use `LimitReached`")]
pub type Full = crate::LimitReached;
#[doc(hidden)]
#[deprecated(note = "use `PeerIdentity`")]
pub type Proof = crate::PeerIdentity;
#[doc(hidden)]
#[deprecated(note = "use `CredentialExpiry`")]
pub type Renewals = crate::CredentialExpiry;
#[doc(hidden)]
#[deprecated(note = "use `ConnectionPermit`")]
pub type Seat = crate::ConnectionPermit;
#[doc(hidden)]
#[deprecated(note = "use `ConnectionLimit`")]
pub type Seats = crate::ConnectionLimit;

#[cfg(test)]
#[expect(deprecated, reason = "the former names are tested")]
mod tests {
    use std::any::TypeId;

    #[test]
    fn former_names_name_the_same_types() {
        assert_eq!(
            TypeId::of::<crate::Caller>(),
            TypeId::of::<crate::IncomingStream>()
        );
        assert_eq!(
            TypeId::of::<crate::Distrust>(),
            TypeId::of::<crate::AuthFailure>()
        );
        assert_eq!(
            TypeId::of::<crate::Full>(),
            TypeId::of::<crate::LimitReached>()
        );
        assert_eq!(
            TypeId::of::<crate::Proof>(),
            TypeId::of::<crate::PeerIdentity>()
        );
        assert_eq!(
            TypeId::of::<crate::Renewals>(),
            TypeId::of::<crate::CredentialExpiry>()
        );
        assert_eq!(
            TypeId::of::<crate::Seat>(),
            TypeId::of::<crate::ConnectionPermit>()
        );
        assert_eq!(
            TypeId::of::<crate::Seats>(),
            TypeId::of::<crate::ConnectionLimit>()
        );
        assert_eq!(crate::Full("why"), crate::LimitReached("why"));
    }
}
