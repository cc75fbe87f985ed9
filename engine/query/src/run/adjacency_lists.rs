//! The adjacency lists that closures and intersections have read, in compressed sparse row form. Their users number
//! the nodes, and may read the lists in any order.

/// The start and the end of a list among the neighbors of all lists.
pub(crate) type Span = (u32, u32);

/// Lists of neighbors, by node number.
#[derive(Debug, Default)]
pub(crate) struct AdjacencyLists<N> {
    /// `None` if the node's list is missing
    spans: Vec<Option<Span>>,
    neighbors: Vec<N>,
}

impl<N: Copy> AdjacencyLists<N> {
    /// Creates empty storage for about `edges` edges.
    pub(crate) fn with_capacity(edges: usize) -> AdjacencyLists<N> {
        AdjacencyLists { spans: Vec::new(), neighbors: Vec::with_capacity(edges) }
    }

    /// The location of the list of `node`, unless it is missing.
    #[inline]
    pub(crate) fn span(&self, node: u32) -> Option<Span> {
        *self.spans.get(node as usize)?
    }

    /// The list at `span`.
    #[inline]
    pub(crate) fn at(&self, (start, end): Span) -> &[N] {
        &self.neighbors[start as usize..end as usize]
    }

    /// One more than the greatest node that has a list.
    pub(crate) fn nodes(&self) -> usize {
        self.spans.len()
    }

    /// The total length of the lists.
    pub(crate) fn edges(&self) -> usize {
        self.neighbors.len()
    }

    /// Gives `node` an empty list if it has none, and returns its location.
    #[inline]
    pub(crate) fn open(&mut self, node: u32) -> &mut Span {
        if self.spans.len() <= node as usize {
            self.spans.resize(node as usize + 1, None);
        }
        self.spans[node as usize].get_or_insert_default()
    }

    /// Appends the edges from `owners` to `neighbors`; `node` returns the number of an owner. The edges of a node must
    /// be consecutive, but may continue in the next call.
    pub(crate) fn append<K: Copy + Eq>(
        &mut self,
        owners: &[K],
        neighbors: &[N],
        mut node: impl FnMut(K) -> u32,
    ) {
        let mut start = self.neighbors.len() as u32;
        for same in owners.chunk_by(|x, y| x == y) {
            let (span, end) = (self.open(node(same[0])), start + same.len() as u32);
            *span = (if span.0 == span.1 { start } else { span.0 }, end);
            start = end;
        }
        self.neighbors.extend_from_slice(neighbors);
    }
}
