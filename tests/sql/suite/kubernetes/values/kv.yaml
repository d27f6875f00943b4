mode: store
