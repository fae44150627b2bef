using System.Buffers;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Cold;

/// <summary>The bounded cache, in one local file, of the chunks that were fetched from the object store. Thread-safe.</summary>
/// <remarks>
/// The file is an array of slots for one chunk each, which are reused in CLOCK order. The index and a checksum of every page are in memory
/// only, so the cache starts empty and is never fsynced. A failed read or write, or a wrong checksum, is only a miss.
/// </remarks>
/// <param name="files">The file system.</param>
/// <param name="path">The file, which is created at the first write.</param>
/// <param name="bytesMax">The largest size of the file.</param>
/// <param name="mayGrow">Whether the disk has room for a further slot.</param>
internal sealed class ColdCache(IFileSystem files, string path, long bytesMax, Func<bool> mayGrow) : IDisposable
{
    private const int PageBytes = 4 * 1024, ChunkBytes = ColdStub.ChunkBytes;

    private readonly Lock _gate = new();
    private readonly Dictionary<(string Name, int Chunk), Entry> _entries = [];
    private readonly List<Entry> _slots = [];
    private IFile? _file;
    private int _hand;
    private bool _isDisposed;

    /// <summary>The size of the file.</summary>
    public long Bytes
    {
        get
        {
            lock (_gate)
                return (long)_slots.Count * ChunkBytes;
        }
    }

    public bool Contains((string Name, int Chunk) key)
    {
        lock (_gate)
            return _entries.ContainsKey(key);
    }

    /// <summary>Fills a buffer from an offset within a chunk. Returns false after a miss.</summary>
    /// <param name="key">The object and the chunk's index.</param>
    /// <param name="at">The offset within the chunk.</param>
    /// <param name="target">The buffer.</param>
    /// <param name="mayBlock">False to treat as a miss what is not in the page cache.</param>
    public bool TryRead((string Name, int Chunk) key, int at, Span<byte> target, bool mayBlock)
    {
        if (Find(key, at, target.Length, out int from, out int bytes) is not { } entry)
            return false;
        byte[] buffer = ArrayPool<byte>.Shared.Rent(bytes);
        try
        {
            Span<byte> pages = buffer.AsSpan(0, bytes);
            if (mayBlock)
                pages = pages[.._file!.Read(pages, entry.Offset + from)];
            else if (_file is not INonBlockingFile quick || !quick.TryReadNow(pages, entry.Offset + from))
                return false;
            return pages.Length == bytes ? TryCopy(entry, pages, from, at, target) : Drop(entry);
        }
        catch (Exception error) when (IsOfFile(error))
        {
            return Drop(entry);
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(buffer);
        }
    }

    /// <summary>Like <see cref="TryRead"/>, through the file system's read queue.</summary>
    public async ValueTask<bool> TryReadAsync((string Name, int Chunk) key, int at, Memory<byte> target)
    {
        if (Find(key, at, target.Length, out int from, out int bytes) is not { } entry)
            return false;
        byte[] buffer = ArrayPool<byte>.Shared.Rent(bytes);
        try
        {
            int[] bytesRead = [0];
            FileRead[] read = [new(_file!, entry.Offset + from, buffer.AsMemory(0, bytes))];
            await files.ReadAsync(read, bytesRead).ConfigureAwait(false);
            return bytesRead[0] == bytes ? TryCopy(entry, buffer.AsSpan(0, bytes), from, at, target.Span) : Drop(entry);
        }
        catch (Exception error) when (IsOfFile(error))
        {
            return Drop(entry);
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(buffer);
        }
    }

    /// <summary>Stores a verified chunk, if there is a slot for it.</summary>
    public void Add((string Name, int Chunk) key, ReadOnlySpan<byte> chunk)
    {
        Entry entry = new(key, chunk.Length);
        for (int page = 0; page < entry.Checksums.Length; page++)
            entry.Checksums[page] = Crc32C.Compute(Page(chunk, page * PageBytes));
        bool isWritten = false;
        try
        {
            if (TryPlace(entry, Bytes + ChunkBytes <= bytesMax && mayGrow()) is not { } file)
                return;
            file.Write(chunk, entry.Offset);
            isWritten = true;
        }
        catch (Exception error) when (IsOfFile(error))
        {
            // The chunk is fetched again when it is needed.
        }
        finally
        {
            lock (_gate)
            {
                entry.IsBeingWritten = false;
                entry.IsLive = isWritten && _entries.TryAdd(key, entry);
            }
        }
    }

    /// <summary>Empties the cache, and deletes its file. Reads that are under way end as misses.</summary>
    public void Clear()
    {
        lock (_gate)
        {
            _slots.ForEach(entry => Drop(entry));
            _slots.Clear();
            _file?.Dispose();
            files.Delete(path);
        }
    }

    /// <summary>Closes the file. The node deletes it with its other temporary files at the next start.</summary>
    public void Dispose()
    {
        lock (_gate)
        {
            _isDisposed = true;
            _entries.Clear();
            _file?.Dispose();
        }
    }

    private static bool IsOfFile(Exception error) => error is IOException or UnauthorizedAccessException or ObjectDisposedException;

    private static ReadOnlySpan<byte> Page(ReadOnlySpan<byte> bytes, int at) => bytes.Slice(at, Math.Min(PageBytes, bytes.Length - at));

    /// <summary>Finds a chunk, and widens a range within it to whole pages.</summary>
    private Entry? Find((string Name, int Chunk) key, int at, int wanted, out int from, out int bytes)
    {
        Entry? entry;
        lock (_gate)
        {
            if (_entries.TryGetValue(key, out entry))
                entry.IsUsed = true;
        }

        from = at / PageBytes * PageBytes;
        bytes = Math.Min((at + wanted + PageBytes - 1) / PageBytes * PageBytes, entry?.Bytes ?? 0) - from;
        return entry;
    }

    private bool TryCopy(Entry entry, ReadOnlySpan<byte> pages, int from, int at, Span<byte> target)
    {
        for (int done = 0; done < pages.Length; done += PageBytes)
        {
            if (Crc32C.Compute(Page(pages, done)) != entry.Checksums[(from + done) / PageBytes])
                return Drop(entry);
        }

        pages.Slice(at - from, target.Length).CopyTo(target);

        // The slot may have been reused during the read.
        lock (_gate)
            return entry.IsLive;
    }

    /// <returns>False, which is the result of the read.</returns>
    private bool Drop(Entry entry)
    {
        lock (_gate)
        {
            if (entry.IsLive)
                _entries.Remove(entry.Key);
            (entry.IsLive, entry.IsUsed) = (false, false);
            return false;
        }
    }

    /// <summary>Gives an entry a slot, and returns the file. Returns null if there is no slot.</summary>
    private IFile? TryPlace(Entry entry, bool isRoom)
    {
        lock (_gate)
        {
            if (_isDisposed || _entries.ContainsKey(entry.Key))
                return null;
            if (isRoom && Bytes + ChunkBytes <= bytesMax)
            {
                if (_slots.Count == 0)
                {
                    files.CreateDirectory(Path.GetDirectoryName(path)!);
                    _file = files.Open(path, FileOpenMode.CreateOrTruncate);
                }

                entry.Offset = Bytes;
                _slots.Add(entry);
                return _file;
            }

            for (int steps = 0; steps < 2 * _slots.Count; steps++)
            {
                _hand = (_hand + 1) % _slots.Count;
                Entry old = _slots[_hand];
                if (old.IsUsed || old.IsBeingWritten)
                {
                    old.IsUsed = false;
                    continue;
                }

                Drop(old);
                entry.Offset = old.Offset;
                _slots[_hand] = entry;
                return _file;
            }

            return null;
        }
    }

    /// <summary>A chunk in a slot. The flags are guarded by the gate.</summary>
    private sealed class Entry((string Name, int Chunk) key, int bytes)
    {
        public (string Name, int Chunk) Key => key;

        public int Bytes { get; } = bytes;

        public uint[] Checksums { get; } = new uint[(bytes + PageBytes - 1) / PageBytes];

        public long Offset { get; set; }

        public bool IsBeingWritten { get; set; } = true;

        public bool IsLive { get; set; }

        public bool IsUsed { get; set; }
    }
}
