using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Backup.Runs;

/// <summary>A downloaded, decrypted SSTable of a backup, in memory.</summary>
/// <param name="path">The object's name, for error messages.</param>
/// <param name="buffer">The bytes, which stay as they are until this instance is disposed.</param>
/// <param name="bytes">The length of the SSTable in the buffer.</param>
internal sealed class FetchedTable(string path, byte[] buffer, int bytes) : IDisposable
{
    // Blocks are read only once, so a small cache is enough.
    private const long CacheBytes = 1024 * 1024;

    private byte[]? _buffer = buffer;

    /// <summary>Returns the versions in key order, and newest first for each key.</summary>
    /// <exception cref="CorruptionException">The bytes are not a valid SSTable of MVCC versions.</exception>
    public IEnumerable<VersionRow> Rows()
    {
        ObjectDisposedException.ThrowIf(_buffer is null, this);
        using BlockCache cache = new(CacheBytes);
        using TableReader table = Open(cache);
        using TableCursor cursor = new(fillCache: false);
        cursor.Open(table);
        cursor.SeekFirst();
        byte[] key = new byte[256];
        ByteSlab room = default;
        while (cursor.IsValid)
        {
            yield return Decode(cursor.Key, cursor.Value, ref key, ref room);
            cursor.MoveNext();
        }
    }

    public void Dispose() => _buffer = null;

    private TableReader Open(BlockCache cache)
    {
        try
        {
            return TableReader.Open(new BufferFile(path, _buffer!, bytes), bytes, ingestedAt: 0, cache, new LsmCounters());
        }
        catch (CorruptionException error)
        {
            throw new CorruptionException(path, error.Offset, error.Message, error);
        }
    }

    private VersionRow Decode(ReadOnlySpan<byte> engineKey, ReadOnlySpan<byte> engineValue, ref byte[] key, ref ByteSlab room)
    {
        if (key.Length < engineKey.Length + NamespaceKey.HeadBytes)
            key = new byte[2 * (engineKey.Length + NamespaceKey.HeadBytes)];
        if (!MvccKey.TryReadVersion(engineKey, key, out int keyBytes, out Timestamp commit))
            throw new CorruptionException(
                path, 0, $"it contains an invalid MVCC key: {Convert.ToHexString(engineKey[..Math.Min(engineKey.Length, 32)])}.");
        VersionHeader header = VersionHeader.Read(engineValue, out int headerBytes);
        StoredVersion version = new() { Commit = commit, Expiry = header.Expiry, IsDeleted = header.IsDeleted };
        return new VersionRow(key.AsSpan(0, keyBytes).ToArray(), version, room.Copy(engineValue[headerBytes..]));
    }

    /// <summary>A read-only file over bytes in memory.</summary>
    private sealed class BufferFile(string path, byte[] buffer, int bytes) : IFile
    {
        public string Path => path;

        public long Length => bytes;

        public int Read(Span<byte> target, long offset)
        {
            int count = (int)Math.Clamp(bytes - offset, 0, target.Length);
            if (count > 0)
                buffer.AsSpan((int)offset, count).CopyTo(target);
            return count;
        }

        public void Write(ReadOnlySpan<byte> bytes, long offset) => throw new NotSupportedException();

        public void SetLength(long bytes) => throw new NotSupportedException();

        public void Preallocate(long bytes) => throw new NotSupportedException();

        public void Flush() => throw new NotSupportedException();

        public IMappedRegion Map(long bytes) => throw new NotSupportedException();

        public void Dispose()
        {
        }
    }
}
