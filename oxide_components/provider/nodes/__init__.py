"""The resources that give nodes their turn: `roster` to leave, and `node` to be updated."""
