using System.Globalization;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Text;
using static ShardForge.RocksDb.RocksDbNative;

namespace ShardForge.RocksDb;

/// <summary>Chooses RocksDB's options for one database, and opens it with them.</summary>
/// <remarks>
/// The indexes and filters of SSTables are kept in the block cache, because they grow with the data. While the node's take less than a
/// quarter of the cache, each is written in one piece and pinned there. Beyond that, they are written in parts of the size of a block,
/// which are evicted like blocks. That bounds their memory, and makes a cached point read about 50 % slower.
/// </remarks>
internal sealed unsafe class RocksDbTuning(RocksDbOptions options, RocksDbResources resources, int versionSuffixBytes, bool compacts)
{
    private const int LevelZeroTablesMax = 24;

    /// <summary>An SSTable is compacted if this many of <see cref="DeleteWindow"/> consecutive entries are tombstones.</summary>
    private const int DeletesMax = 16_384, DeleteWindow = 32_768;

    /// <summary>Indexes and filters are assumed to take at most one part in this many of an SSTable.</summary>
    private const int MetadataShare = 8;

    private const string Pinned = "metadata_cache_options={unpartitioned_pinning=kAll;top_level_index_pinning=kAll}";
    private const string Partitioned = "index_type=kTwoLevelIndexSearch;partition_filters=1;"
        + "metadata_cache_options={unpartitioned_pinning=kNone;top_level_index_pinning=kAll}";

    private volatile bool _pins;

    /// <summary>Whether the database still pins new indexes and filters, although the cache has no room for more.</summary>
    public bool PinsTooMuch => _pins && !resources.MayPin(0);

    /// <summary>Makes the database partition the indexes and filters of new SSTables. The call blocks, because it writes a file.</summary>
    public void StopPinning(nint db)
    {
        _pins = false;
        nint error = 0;
        fixed (byte* pinnedName = "block_based_table_factory"u8, pinnedValue = Encoding.UTF8.GetBytes($"{{{Partitioned}}}\0"))
        {
            byte* name = pinnedName, value = pinnedValue;
            rocksdb_set_options(db, 1, &name, &value, ref error);
        }

        // After an error, such as a full disk, the next flush or compaction leads here again.
        _pins = RocksDbErrors.Take(error) is not null;
    }

    /// <returns>The native database.</returns>
    public nint Open(string path, bool isNew, RocksDbEvents events)
    {
        // A copy for the offline tools has only links to its SSTables, and does not pin.
        _pins = compacts
            && resources.MayPin(new DirectoryInfo(path).EnumerateFiles("*.sst").Sum(static file => file.Length) / MetadataShare);
        nint native = rocksdb_options_create(), error = 0;
        try
        {
            rocksdb_get_options_from_string(resources.BaseOptions, Describe(isNew), native, ref error);
            RocksDbErrors.Check(error, path);

            // The manifest gets a checksum of each whole SSTable, which RocksDbCheck compares.
            nint checksums = rocksdb_file_checksum_gen_crc32c_factory_create();
            rocksdb_options_set_file_checksum_gen_factory(native, checksums);
            rocksdb_file_checksum_gen_factory_destroy(checksums);
            rocksdb_options_add_compact_on_deletion_collector_factory_del_ratio(native, DeleteWindow, DeletesMax, ratio: 0);
            rocksdb_options_add_eventlistener(native, events.CreateListener());
            if (versionSuffixBytes > 0)
                rocksdb_options_set_prefix_extractor(native, CreatePrefixExtractor());
            nint db = rocksdb_open(native, path, ref error);
            RocksDbErrors.Check(error, path);
            return db;
        }
        finally
        {
            rocksdb_options_destroy(native);
        }
    }

    private string Describe(bool isNew)
    {
        long memtable = Math.Min(options.MemtableBytes, resources.WriteBufferBytes / 4);
        string compression = options.Compression switch
        {
            RocksDbCompression.None => "kNoCompression",
            RocksDbCompression.Lz4 => "kLZ4Compression",
            _ => "kZSTD",
        };
        (string Name, object Value)[] table =
        [
            ("block_size", options.BlockBytes),
            ("filter_policy", options.BloomBitsPerKey == 0 ? "nullptr" : $"bloomfilter:{options.BloomBitsPerKey}"),
            ("whole_key_filtering", versionSuffixBytes == 0),
            ("cache_index_and_filter_blocks", true),
        ];
        return Join(
        [
            ("create_if_missing", isNew),
            ("compression", compression),
            ("block_based_table_factory", $"{{{Join(table)};{(_pins ? Pinned : Partitioned)}}}"),
            ("prefix_seek_opt_in_only", true),
            ("write_buffer_size", memtable),
            ("arena_block_size", Math.Clamp(resources.WriteBufferBytes / 256, 4096, Math.Min(memtable / 8, 1024 * 1024))),
            ("max_bytes_for_level_base", 4 * memtable),
            ("max_background_jobs", resources.BackgroundJobs),
            ("max_file_opening_threads", 1),
            ("disable_auto_compactions", !compacts),

            // Writes are stopped but never delayed, because RocksDB delays a write by putting its thread to sleep. With four or more
            // memtables it would delay them too.
            ("max_write_buffer_number", 3),
            ("level0_slowdown_writes_trigger", LevelZeroTablesMax),
            ("level0_stop_writes_trigger", LevelZeroTablesMax),
            ("soft_pending_compaction_bytes_limit", 0),

            // The engine decides about the last flush. Inside a node there is none, because the node log has the writes.
            ("avoid_flush_during_shutdown", true),

            // A node has many databases, so each should take little disk space by itself.
            ("allow_fallocate", false),
            ("max_manifest_file_size", 4 * 1024 * 1024),
            ("info_log_level", "WARN_LEVEL"),
            ("max_log_file_size", 1024 * 1024),
            ("keep_log_file_num", 2),
            ("stats_dump_period_sec", 0),
            ("stats_persist_period_sec", 0),
        ]);

        static string Join((string Name, object Value)[] settings) => string.Join(';', settings.Select(static setting =>
            string.Create(CultureInfo.InvariantCulture, $"{setting.Name}={(setting.Value is bool flag ? flag ? 1 : 0 : setting.Value)}")));
    }

    /// <summary>Makes the Bloom filters leave out the version suffix. RocksDB's own extractors know only prefixes of one length.</summary>
    /// <remarks>
    /// RocksDB owns the callbacks' state, which is native memory: <c>| suffix bytes 4 | name | 0 |</c>. They touch no managed object and
    /// cannot throw. The name is stored in each SSTable, so that the filters of another suffix length are ignored.
    /// </remarks>
    private nint CreatePrefixExtractor()
    {
        byte[] name = Encoding.UTF8.GetBytes($"shardforge.WithoutSuffix.{versionSuffixBytes}\0");
        int* state = (int*)NativeMemory.Alloc((nuint)(sizeof(int) + name.Length));
        *state = versionSuffixBytes;
        name.CopyTo(new Span<byte>(state + 1, name.Length));
        return rocksdb_slicetransform_create(
            state,
            (delegate* unmanaged[Cdecl]<int*, void>)&FreeState,
            (delegate* unmanaged[Cdecl]<int*, byte*, nuint, nuint*, byte*>)&CutSuffix,
            (delegate* unmanaged[Cdecl]<int*, byte*, nuint, byte>)&HasSuffix,
            (delegate* unmanaged[Cdecl]<int*, int*>)&GetName);
    }

    [UnmanagedCallersOnly(CallConvs = [typeof(CallConvCdecl)])]
    private static void FreeState(int* state) => NativeMemory.Free(state);

    [UnmanagedCallersOnly(CallConvs = [typeof(CallConvCdecl)])]
    private static byte* CutSuffix(int* state, byte* key, nuint keyBytes, nuint* prefixBytes)
    {
        *prefixBytes = keyBytes - Math.Min(keyBytes, (nuint)(*state));
        return key;
    }

    [UnmanagedCallersOnly(CallConvs = [typeof(CallConvCdecl)])]
    private static byte HasSuffix(int* state, byte* key, nuint keyBytes) => keyBytes > (nuint)(*state) ? (byte)1 : (byte)0;

    [UnmanagedCallersOnly(CallConvs = [typeof(CallConvCdecl)])]
    private static int* GetName(int* state) => state + 1;
}
