using System.Buffers.Binary;
using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Storage;
using static ShardForge.RocksDb.RocksDbNative;

namespace ShardForge.RocksDb;

/// <summary>Verifies the files of a closed directory, and changes none.</summary>
/// <remarks>
/// A read-only open checks the manifest, the logs, and the size and footer of each SSTable. It stops at the first corruption. Then each
/// SSTable is compared with its CRC-32C in the manifest. That is done here and not by RocksDB, so that it finds every corrupt file, can be
/// cancelled, and reads through <see cref="IFileSystem"/>.
/// </remarks>
internal static unsafe class RocksDbCheck
{
    private const string Options = "max_file_opening_threads=1;wal_recovery_mode=kTolerateCorruptedTailRecords";
    private const int BufferBytes = 64 * 1024;

    public static StorageVerification Verify(IFileSystem files, string directory, CancellationToken cancellationToken)
    {
        string marker = Path.Combine(directory, EngineMarker.FileName), lockPath = Path.Combine(directory, EngineMarker.LockFileName);
        if (!files.FileExists(marker))
            throw new ConfigurationException("DataDirectory", $"{marker} is missing, so this is not an engine directory.");
        using IDisposable held = files.TryLock(lockPath) ?? throw new ConfigurationException(
            "DataDirectory", $"{directory} is in use: an engine or another process holds {lockPath}. Nothing was changed.");
        string path = RocksDbFolder.DatabaseIn(directory);
        List<StorageDamage> damage = [];
        nint options = rocksdb_options_create(), db = 0, error = 0;
        try
        {
            EngineMarker.Check(files, directory, AddOnEngines.RocksDbName, RocksDbFolder.Version);
            rocksdb_get_options_from_string(options, Options, options, ref error);
            RocksDbErrors.Check(error, path);
            db = rocksdb_open_for_read_only(options, path, refusesLog: 0, ref error);
            RocksDbErrors.Check(error, path);
            List<(string Path, long Bytes, uint? Crc)> live = ListFiles(db, path);
            foreach ((string file, _, uint? stored) in live)
            {
                if (stored is null)
                    continue;
                using IFile table = files.Open(file, FileOpenMode.Read);
                if (CompareCrc(table, stored.Value, _ => cancellationToken.ThrowIfCancellationRequested()) is { } reason)
                    damage.Add(new StorageDamage(file, 0, reason));
            }

            if (damage.Count > 0)
                LocateFirst(db, path, damage);
            rocksdb_property_int(db, "rocksdb.estimate-num-keys"u8, out ulong entries);
            return new StorageVerification
            {
                Damage = damage,
                Files = 1 + live.Count,
                Bytes = live.Sum(static file => file.Bytes),
                Entries = (long)entries,
            };
        }
        catch (CorruptionException corrupt)
        {
            return new StorageVerification { Damage = [.. damage, new StorageDamage(corrupt.Path, corrupt.Offset, corrupt.Reason)] };
        }
        finally
        {
            if (db != 0)
                rocksdb_close(db);
            rocksdb_options_destroy(options);
        }
    }

    /// <summary>Lists the files that a database needs. Only SSTables have a checksum.</summary>
    public static List<(string Path, long Bytes, uint? Crc)> ListFiles(nint db, string path)
    {
        nint options = rocksdb_livefiles_storage_info_options_create(), error = 0;
        rocksdb_livefiles_storage_info_options_set_include_checksum_info(options, 1);
        rocksdb_livefiles_storage_info_options_set_wal_size_for_flush(options, ulong.MaxValue);
        nint info = rocksdb_get_livefiles_storage_info(db, options, ref error);
        rocksdb_livefiles_storage_info_options_destroy(options);
        RocksDbErrors.Check(error, path);
        List<(string, long, uint?)> files = [];
        for (nuint index = 0; index < rocksdb_livefiles_storage_info_count(info); index++)
        {
            string? method = Marshal.PtrToStringUTF8(rocksdb_livefiles_storage_info_file_checksum_func_name(info, index));
            byte* crc = rocksdb_livefiles_storage_info_file_checksum(info, index);
            files.Add((
                Path.Combine(path, Marshal.PtrToStringUTF8(rocksdb_livefiles_storage_info_relative_filename(info, index))!),
                (long)rocksdb_livefiles_storage_info_size(info, index),
                method is "FileChecksumCrc32c" ? BinaryPrimitives.ReadUInt32BigEndian(new ReadOnlySpan<byte>(crc, sizeof(uint))) : null));
        }

        rocksdb_livefiles_storage_info_destroy(info);
        return files;
    }

    /// <summary>Compares a whole file with its checksum, and returns null or the description of the difference.</summary>
    public static string? CompareCrc(IFile file, uint stored, Action<long> progress)
    {
        byte[] buffer = new byte[BufferBytes];
        uint crc = 0;
        for (long offset = 0; file.Read(buffer, offset) is > 0 and int count; offset += count)
        {
            crc = Crc32C.Append(crc, buffer.AsSpan(0, count));
            progress(count);
        }

        return crc == stored ? null : $"CRC-32C of the whole file stored {stored:x8}, computed {crc:x8}.";
    }

    /// <summary>Lets RocksDB check its blocks, which gives the offset of the first corrupt one.</summary>
    private static void LocateFirst(nint db, string path, List<StorageDamage> damage)
    {
        nint error = 0;
        rocksdb_verify_checksum(db, ref error);
        if (RocksDbErrors.Take(error) is { } message && RocksDbErrors.Translate(message, path) is CorruptionException first
            && damage.FindIndex(found => string.Equals(found.Path, first.Path, StringComparison.Ordinal)) is >= 0 and int index)
            damage[index] = new StorageDamage(first.Path, first.Offset, first.Reason);
    }
}
