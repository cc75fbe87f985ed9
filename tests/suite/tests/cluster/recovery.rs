//! What an operator does after a failure: restoring volumes, moving, starting copies and rescuing a single disk.

mod copies;
mod divergence;
mod members;
mod rejections;
mod relocation;
mod restores;
mod succession;
mod survivor;
mod undelete;
