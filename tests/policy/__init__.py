"""The proof of the policy, in every situation of a finite space."""
