using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

[assembly: DisableRuntimeMarshalling]

namespace ShardForge.RocksDb;

/// <summary>The parts of RocksDB's C API (<c>rocksdb/c.h</c>) that the engine uses.</summary>
/// <remarks>
/// A function with <c>error</c> sets it to a message that the caller frees; <see cref="RocksDbErrors"/> does that. The GC transition is
/// suppressed only for functions that read or set a field.
/// </remarks>
internal static unsafe partial class RocksDbNative
{
    public const string Library = "rocksdb";

    // Options
    [LibraryImport(Library)] public static partial nint rocksdb_options_create();
    [LibraryImport(Library)] public static partial void rocksdb_options_destroy(nint options);
    [LibraryImport(Library, StringMarshalling = StringMarshalling.Utf8)]
    public static partial void rocksdb_get_options_from_string(nint basis, string text, nint options, ref nint error);
    [LibraryImport(Library)] public static partial void rocksdb_options_enable_statistics(nint options);
    [LibraryImport(Library)] public static partial void rocksdb_options_set_statistics_level(nint options, int level);
    [LibraryImport(Library)] public static partial ulong rocksdb_options_statistics_get_ticker_count(nint options, uint ticker);
    [LibraryImport(Library)] public static partial void rocksdb_options_set_block_based_table_factory(nint options, nint table);
    [LibraryImport(Library)] public static partial void rocksdb_options_set_write_buffer_manager(nint options, nint manager);
    [LibraryImport(Library)] public static partial void rocksdb_options_set_ratelimiter(nint options, nint limiter);
    [LibraryImport(Library)] public static partial void rocksdb_options_set_prefix_extractor(nint options, nint extractor);
    [LibraryImport(Library)] public static partial void rocksdb_options_set_file_checksum_gen_factory(nint options, nint factory);
    [LibraryImport(Library)] public static partial void rocksdb_options_add_eventlistener(nint options, nint listener);
    [LibraryImport(Library)]
    public static partial void rocksdb_options_add_compact_on_deletion_collector_factory_del_ratio(
        nint options, nuint window, nuint deletes, double ratio);
    [LibraryImport(Library)] public static partial nint rocksdb_block_based_options_create();
    [LibraryImport(Library)] public static partial void rocksdb_block_based_options_destroy(nint table);
    [LibraryImport(Library)] public static partial void rocksdb_block_based_options_set_block_cache(nint table, nint cache);
    [LibraryImport(Library)] public static partial nint rocksdb_file_checksum_gen_crc32c_factory_create();
    [LibraryImport(Library)] public static partial void rocksdb_file_checksum_gen_factory_destroy(nint factory);
    [LibraryImport(Library)]
    public static partial nint rocksdb_slicetransform_create(void* state, void* destroy, void* transform, void* isInDomain, void* name);

    // Shared resources
    [LibraryImport(Library)] public static partial nint rocksdb_cache_create_hyper_clock(nuint bytes, nuint entryBytes);
    [LibraryImport(Library)] public static partial nuint rocksdb_cache_get_usage(nint cache);
    [LibraryImport(Library)] public static partial nuint rocksdb_cache_get_pinned_usage(nint cache);
    [LibraryImport(Library)] public static partial void rocksdb_cache_destroy(nint cache);
    [LibraryImport(Library)] public static partial nint rocksdb_write_buffer_manager_create(nuint bytes, byte mayStall);
    [LibraryImport(Library), SuppressGCTransition] public static partial nuint rocksdb_write_buffer_manager_memory_usage(nint manager);
    [LibraryImport(Library), SuppressGCTransition]
    public static partial nuint rocksdb_write_buffer_manager_mutable_memtable_memory_usage(nint manager);
    [LibraryImport(Library)] public static partial void rocksdb_write_buffer_manager_destroy(nint manager);
    [LibraryImport(Library)]
    public static partial nint rocksdb_ratelimiter_create(long bytesPerSecond, long refillMicroseconds, int fairness);
    [LibraryImport(Library)] public static partial void rocksdb_ratelimiter_destroy(nint limiter);

    // Databases
    [LibraryImport(Library, StringMarshalling = StringMarshalling.Utf8)]
    public static partial nint rocksdb_open(nint options, string path, ref nint error);
    [LibraryImport(Library, StringMarshalling = StringMarshalling.Utf8)]
    public static partial nint rocksdb_open_for_read_only(nint options, string path, byte refusesLog, ref nint error);
    [LibraryImport(Library)]
    public static partial void rocksdb_set_options(nint db, int count, byte** names, byte** values, ref nint error);
    [LibraryImport(Library)] public static partial void rocksdb_cancel_all_background_work(nint db, byte waits);
    [LibraryImport(Library)] public static partial void rocksdb_close(nint db);
    [LibraryImport(Library)] public static partial void rocksdb_free(nint memory);

    // Writes
    [LibraryImport(Library)] public static partial nint rocksdb_writeoptions_create();
    [LibraryImport(Library)] public static partial void rocksdb_writeoptions_destroy(nint options);
    [LibraryImport(Library)] public static partial void rocksdb_writeoptions_disable_WAL(nint options, int value);
    [LibraryImport(Library)] public static partial void rocksdb_writeoptions_set_no_slowdown(nint options, byte value);
    [LibraryImport(Library)] public static partial nint rocksdb_writebatch_create();
    [LibraryImport(Library)] public static partial void rocksdb_writebatch_destroy(nint batch);
    [LibraryImport(Library), SuppressGCTransition] public static partial void rocksdb_writebatch_clear(nint batch);
    [LibraryImport(Library)]
    public static partial void rocksdb_writebatch_put(
        nint batch, ReadOnlySpan<byte> key, nuint keyBytes, ReadOnlySpan<byte> value, nuint valueBytes);
    [LibraryImport(Library)] public static partial void rocksdb_writebatch_delete(nint batch, ReadOnlySpan<byte> key, nuint keyBytes);
    [LibraryImport(Library)]
    public static partial void rocksdb_writebatch_delete_range(
        nint batch, ReadOnlySpan<byte> start, nuint startBytes, ReadOnlySpan<byte> end, nuint endBytes);
    [LibraryImport(Library)] public static partial void rocksdb_write(nint db, nint options, nint batch, ref nint error);
    [LibraryImport(Library)] public static partial void rocksdb_flush_wal(nint db, byte syncs, ref nint error);

    // Reads
    [LibraryImport(Library)] public static partial nint rocksdb_readoptions_create();
    [LibraryImport(Library)] public static partial void rocksdb_readoptions_destroy(nint options);
    [LibraryImport(Library), SuppressGCTransition] public static partial void rocksdb_readoptions_set_snapshot(nint options, nint snapshot);
    [LibraryImport(Library), SuppressGCTransition] public static partial void rocksdb_readoptions_set_fill_cache(nint options, byte value);
    [LibraryImport(Library), SuppressGCTransition]
    public static partial void rocksdb_readoptions_set_prefix_same_as_start(nint options, byte value);
    [LibraryImport(Library), SuppressGCTransition]
    public static partial void rocksdb_readoptions_set_iterate_lower_bound(nint options, byte* key, nuint keyBytes);
    [LibraryImport(Library), SuppressGCTransition]
    public static partial void rocksdb_readoptions_set_iterate_upper_bound(nint options, byte* key, nuint keyBytes);
    [LibraryImport(Library)] public static partial nint rocksdb_create_snapshot(nint db);
    [LibraryImport(Library)] public static partial void rocksdb_release_snapshot(nint db, nint snapshot);
    [LibraryImport(Library)]
    public static partial nint rocksdb_get_pinned_v2(nint db, nint options, ReadOnlySpan<byte> key, nuint keyBytes, ref nint error);
    [LibraryImport(Library), SuppressGCTransition] public static partial byte* rocksdb_pinnable_handle_get_value(nint pinned, nuint* bytes);
    [LibraryImport(Library)] public static partial void rocksdb_pinnable_handle_destroy(nint pinned);
    [LibraryImport(Library)] public static partial nint rocksdb_create_iterator(nint db, nint options);
    [LibraryImport(Library)] public static partial void rocksdb_iter_destroy(nint iterator);
    [LibraryImport(Library)] public static partial void rocksdb_iter_seek_to_first(nint iterator);
    [LibraryImport(Library)] public static partial void rocksdb_iter_seek_to_last(nint iterator);
    [LibraryImport(Library)] public static partial void rocksdb_iter_seek(nint iterator, ReadOnlySpan<byte> key, nuint keyBytes);
    [LibraryImport(Library)] public static partial void rocksdb_iter_seek_for_prev(nint iterator, ReadOnlySpan<byte> key, nuint keyBytes);
    [LibraryImport(Library)] public static partial void rocksdb_iter_next(nint iterator);
    [LibraryImport(Library)] public static partial void rocksdb_iter_prev(nint iterator);
    [LibraryImport(Library), SuppressGCTransition] public static partial byte rocksdb_iter_valid(nint iterator);
    [LibraryImport(Library), SuppressGCTransition] public static partial byte* rocksdb_iter_key(nint iterator, nuint* bytes);
    [LibraryImport(Library), SuppressGCTransition] public static partial byte* rocksdb_iter_value(nint iterator, nuint* bytes);
    [LibraryImport(Library)] public static partial void rocksdb_iter_get_error(nint iterator, ref nint error);

    // Flushes, compactions and checkpoints
    [LibraryImport(Library)] public static partial nint rocksdb_flushoptions_create();
    [LibraryImport(Library)] public static partial void rocksdb_flushoptions_destroy(nint options);
    [LibraryImport(Library)] public static partial void rocksdb_flushoptions_set_wait(nint options, byte value);
    [LibraryImport(Library)] public static partial void rocksdb_flushoptions_set_allow_write_stall(nint options, byte value);
    [LibraryImport(Library)] public static partial void rocksdb_flush(nint db, nint options, ref nint error);
    [LibraryImport(Library)] public static partial nint rocksdb_compactoptions_create();
    [LibraryImport(Library)] public static partial void rocksdb_compactoptions_destroy(nint options);
    [LibraryImport(Library)] public static partial void rocksdb_compactoptions_set_allow_write_stall(nint options, byte value);
    [LibraryImport(Library)] public static partial void rocksdb_compactoptions_set_bottommost_level_compaction(nint options, byte value);
    [LibraryImport(Library)]
    public static partial void rocksdb_compact_range_opt(
        nint db, nint options, ReadOnlySpan<byte> start, nuint startBytes, ReadOnlySpan<byte> end, nuint endBytes);
    [LibraryImport(Library)] public static partial void rocksdb_disable_manual_compaction(nint db);
    [LibraryImport(Library)] public static partial void rocksdb_enable_manual_compaction(nint db);
    [LibraryImport(Library)] public static partial nint rocksdb_checkpoint_object_create(nint db, ref nint error);
    [LibraryImport(Library, StringMarshalling = StringMarshalling.Utf8)]
    public static partial void rocksdb_checkpoint_create(nint checkpoint, string path, ulong logBytesForFlush, ref nint error);
    [LibraryImport(Library)] public static partial void rocksdb_checkpoint_object_destroy(nint checkpoint);

    // Events
    [LibraryImport(Library)]
    public static partial nint rocksdb_eventlistener_create(
        nint state, void* destroy, void* flushBegins, void* flushed, void* compactionBegins, void* compacted, void* partBegins,
        void* partEnded, void* ingested, void* failed, void* stallChanged, void* memtableSealed);
    [LibraryImport(Library)] public static partial nint rocksdb_flushjobinfo_table_properties(nint info);
    [LibraryImport(Library)] public static partial ulong rocksdb_table_properties_data_size(nint properties);
    [LibraryImport(Library)] public static partial ulong rocksdb_table_properties_index_size(nint properties);
    [LibraryImport(Library)] public static partial ulong rocksdb_table_properties_filter_size(nint properties);
    [LibraryImport(Library)] public static partial void rocksdb_compactionjobinfo_status(nint info, ref nint error);
    [LibraryImport(Library)] public static partial ulong rocksdb_compactionjobinfo_total_input_bytes(nint info);
    [LibraryImport(Library)] public static partial ulong rocksdb_compactionjobinfo_total_output_bytes(nint info);
    [LibraryImport(Library)] public static partial void rocksdb_status_ptr_get_error(nint status, ref nint error);

    // Statistics and verification
    [LibraryImport(Library)] public static partial int rocksdb_property_int(nint db, ReadOnlySpan<byte> name, out ulong value);
    [LibraryImport(Library)] public static partial nint rocksdb_livefiles(nint db);
    [LibraryImport(Library)] public static partial int rocksdb_livefiles_count(nint files);
    [LibraryImport(Library)] public static partial int rocksdb_livefiles_level(nint files, int index);
    [LibraryImport(Library)] public static partial nuint rocksdb_livefiles_size(nint files, int index);
    [LibraryImport(Library)] public static partial ulong rocksdb_livefiles_entries(nint files, int index);
    [LibraryImport(Library)] public static partial ulong rocksdb_livefiles_deletions(nint files, int index);
    [LibraryImport(Library)] public static partial void rocksdb_livefiles_destroy(nint files);
    [LibraryImport(Library)] public static partial nint rocksdb_size_approximation_options_create();
    [LibraryImport(Library)] public static partial void rocksdb_size_approximation_options_set_include_memtables(nint options, byte value);
    [LibraryImport(Library)] public static partial void rocksdb_size_approximation_options_destroy(nint options);
    [LibraryImport(Library)]
    public static partial void rocksdb_approximate_sizes_with_options(
        nint db, nint options, int count, byte** starts, nuint* startBytes, byte** ends, nuint* endBytes, ulong* sizes, ref nint error);
    [LibraryImport(Library)] public static partial nint rocksdb_livefiles_storage_info_options_create();
    [LibraryImport(Library)]
    public static partial void rocksdb_livefiles_storage_info_options_set_include_checksum_info(nint options, byte value);
    [LibraryImport(Library)]
    public static partial void rocksdb_livefiles_storage_info_options_set_wal_size_for_flush(nint options, ulong bytes);
    [LibraryImport(Library)] public static partial void rocksdb_livefiles_storage_info_options_destroy(nint options);
    [LibraryImport(Library)] public static partial nint rocksdb_get_livefiles_storage_info(nint db, nint options, ref nint error);
    [LibraryImport(Library)] public static partial nuint rocksdb_livefiles_storage_info_count(nint files);
    [LibraryImport(Library)] public static partial nint rocksdb_livefiles_storage_info_relative_filename(nint files, nuint index);
    [LibraryImport(Library)] public static partial ulong rocksdb_livefiles_storage_info_size(nint files, nuint index);
    [LibraryImport(Library)] public static partial byte* rocksdb_livefiles_storage_info_file_checksum(nint files, nuint index);
    [LibraryImport(Library)] public static partial nint rocksdb_livefiles_storage_info_file_checksum_func_name(nint files, nuint index);
    [LibraryImport(Library)] public static partial void rocksdb_livefiles_storage_info_destroy(nint files);
    [LibraryImport(Library)] public static partial void rocksdb_verify_checksum(nint db, ref nint error);
}
