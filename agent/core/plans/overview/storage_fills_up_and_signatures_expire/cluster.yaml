nodes: 3
observed: {storage_full: 1796219200, signatures_end: 1795419200}
