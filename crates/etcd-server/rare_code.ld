/* Places code that a start does not run after all other code.

   At a page fault the kernel maps 64 KiB of the program, so code that never runs is resident if it lies between
   functions that do. The patterns match mangled names. One that matches nothing, or too much, does no harm. */
SECTIONS {
  /* What a profile has shown to run often stays together, whatever its name. */
  .text.hot : { *(.text.hot.*) }
  .text.rare : {
    /* The proxies, and the import from etcd */
    *(.text.*etcd_grpcproxy* .text.*etcd_tcpproxy* .text.*etcd_proxy_config* .text.*etcd_cli*)
    *(.text.*etcd_migration* .text.*etcd_bolt* .text.*etcd_wal*)
    /* What flags enable */
    *(.text.*hickory_* .text.*moka* .text.*opentelemetry* .text.*yaml*)
    *(.text.*rustls* .text.*webpki* .text.*x509* .text.*asn1_rs* .text.*rcgen* .text.*yasna* .text.*aws_lc_rs*)
    /* JSON and WebSockets */
    *(.text.*prost_reflect* .text.*prost_types* .text.*tungstenite*)
    /* Debug output and backtraces */
    *(.text.*core..fmt..Debug* .text.*gimli* .text.*backtrace* .text.*demangle* .text.*miniz_oxide* .text.*pprof*)
    /* Snapshots */
    *(.text.*etcd_raft*snapshot*transfer* .text.*install_snapshot*)
    /* RocksDB's unused features */
    *(.text.*rocksdb*External* .text.*rocksdb*Import* .text.*rocksdb*Secondary* .text.*rocksdb*Trace*)
    *(.text.*rocksdb*WideColumn* .text.*rocksdb*Attribute* .text.*rocksdb*Blob* .text.*rocksdb*trie_index*)
    *(.text.*rocksdb*MultiGet* .text.*rocksdb*Prefetch* .text.*rocksdb*CoalescingIterator*)
    /* RocksDB's background work */
    *(.text.*rocksdb*CompactionJob* .text.*rocksdb*CompactionIterator* .text.*rocksdb*CompactionPicker*)
    *(.text.*rocksdb*FlushJob* .text.*rocksdb*TableBuilder* .text.*rocksdb*IndexBuilder* .text.*rocksdb*LogBuffer*)
    /* Generic code with many instances, of which a start runs few */
    *(.text._ZN4core3ptr* .text._ZN4core5slice4sort*)
    *(.text.*etcd_proto* .text.*tonic* .text._ZN5prost*)
  }
} INSERT AFTER .text;
