using ShardForge.Common;

namespace ShardForge.Testing;

/// <summary>Tracks which bytes of one file have not been fsynced, so that a simulated power cut can lose them.</summary>
/// <remarks>
/// For each block written since the last fsync, it keeps the durable bytes (null for zeros or beyond the end). Blocks whose fsync failed
/// are tracked separately: they can be read, but no later fsync makes them durable. A memory map is compared with a copy taken at the last
/// fsync.
/// <para>All handles and hard links of the file share this object. One lock guards it, and is held during an fsync.</para>
/// </remarks>
internal sealed class FaultyContent(IFile file, bool existed, long order, bool flushInner)
{
    private const int BlockBytes = 4096, SectorBytes = 512;
    private readonly Lock _gate = new();
    private readonly Dictionary<long, byte[]?> _before = [], _lost = [];
    private readonly byte[] _block = new byte[BlockBytes];
    private readonly List<Region> _regions = [];
    private long _durableLength = existed ? file.Length : 0;
    private bool _closed;

    public IFile File => file;

    /// <summary>Creation order, so that a seed always meets the files in the same order.</summary>
    public long Order => order;

    /// <summary>
    /// The file's full paths, including those in the lost directory. The file system's lock guards them and the handle count.
    /// </summary>
    public HashSet<string> Names { get; } = new(StringComparer.Ordinal);

    public int HandleCount { get; set; }

    public bool IsMapped
    {
        get
        {
            lock (_gate)
                return _regions.Count > 0;
        }
    }

    public bool HasUnflushed
    {
        get
        {
            lock (_gate)
                return _before.Count > 0 || _lost.Count > 0 || _regions.Count > 0 || (!_closed && file.Length != _durableLength);
        }
    }

    public void Write(ReadOnlySpan<byte> bytes, long offset)
    {
        lock (_gate)
        {
            ThrowIfClosed();
            if (!bytes.IsEmpty)
                RememberLocked(offset, offset + bytes.Length);
            file.Write(bytes, offset);
        }
    }

    public void SetLength(long bytes)
    {
        lock (_gate)
        {
            ThrowIfClosed();
            long length = file.Length;
            if (bytes < Math.Min(length, _durableLength))
                RememberLocked(bytes, Math.Min(length, _durableLength));
            file.SetLength(bytes);
        }
    }

    public void Preallocate(long bytes)
    {
        lock (_gate)
        {
            ThrowIfClosed();
            if (flushInner)
                file.Preallocate(bytes);
            else if (file.Length < bytes)
                file.SetLength(bytes);
        }
    }

    public void Flush()
    {
        lock (_gate)
        {
            ThrowIfClosed();
            // Memory maps are copied first, because the fsync may miss stores made while it runs.
            foreach (Region region in _regions)
                region.Bytes.CopyTo(region.Durable);
            if (flushInner)
                file.Flush();
            _before.Clear();
            _durableLength = file.Length;
        }
    }

    /// <summary>Simulates a failed fsync on Linux: the pages are marked clean and never reach the disk.</summary>
    public void LoseUnflushed()
    {
        lock (_gate)
        {
            foreach ((long block, byte[]? bytes) in _before)
                _lost.TryAdd(block, bytes);
            _before.Clear();
        }
    }

    public IMappedRegion Map(long bytes)
    {
        lock (_gate)
        {
            ThrowIfClosed();
            Region region = new(this, file.Map(bytes));
            _regions.Add(region);
            return region;
        }
    }

    /// <summary>Brings the bytes into a state that a disk may have after a power cut.</summary>
    public void CutPower(Random random)
    {
        lock (_gate)
        {
            if (_closed)
                return;
            foreach (Region region in _regions)
                RememberRegionLocked(region);
            long length = file.Length;
            long longer = Math.Max(length, _durableLength), shorter = Math.Min(length, _durableLength);
            long newLength = random.Next(4) switch
            {
                0 => _durableLength,
                1 => length,
                _ => random.NextInt64(shorter, longer + 1),
            };
            if (longer > length)
                file.SetLength(longer);

            Fate fate = (Fate)random.Next(4);
            List<long> blocks = [.. _before.Keys];
            blocks.Sort();
            int kept = random.Next(blocks.Count + 1);
            for (int i = 0; i < blocks.Count; i++)
            {
                Fate blockFate = fate == Fate.Prefix ? (i < kept ? Fate.Kept : i == kept ? Fate.Mixed : Fate.Lost) : fate;
                RestoreLocked(blocks[i], _before[blocks[i]], blockFate, random, longer);
            }

            foreach ((long block, byte[]? bytes) in _lost)
                RestoreLocked(block, bytes, Fate.Lost, random, longer);
            file.SetLength(newLength);
            _before.Clear();
            _lost.Clear();
            _durableLength = newLength;
        }
    }

    public void Close()
    {
        lock (_gate)
        {
            if (!_closed)
                file.Dispose();
            _closed = true;
        }
    }

    private void ThrowIfClosed()
    {
        if (_closed)
            throw new IOException($"This handle of {file.Path} is from before the power cut.");
    }

    private void RememberLocked(long start, long end)
    {
        for (long block = start / BlockBytes; block * BlockBytes < end; block++)
        {
            if (_before.ContainsKey(block))
                continue;
            if (_lost.Remove(block, out byte[]? lost))
            {
                _before.Add(block, lost);
                continue;
            }

            // Logs are written into zero-filled files, so blocks of zeros are not stored.
            Span<byte> durable = _block.AsSpan(0, (int)Math.Clamp(_durableLength - (block * BlockBytes), 0, BlockBytes));
            file.Read(durable, block * BlockBytes);
            _block.AsSpan(durable.Length).Clear();
            _before.Add(block, durable.ContainsAnyExcept((byte)0) ? [.. _block] : null);
        }
    }

    private void RememberRegionLocked(Region region)
    {
        for (int offset = 0; offset < region.Durable.Length; offset += BlockBytes)
        {
            int bytes = Math.Min(BlockBytes, region.Durable.Length - offset);
            ReadOnlySpan<byte> durable = region.Durable.AsSpan(offset, bytes);
            if (region.Bytes.Slice(offset, bytes).SequenceEqual(durable) && !_before.ContainsKey(offset / BlockBytes))
                continue;
            byte[] block = new byte[BlockBytes];
            if (bytes < BlockBytes)
                file.Read(block, offset);
            durable.CopyTo(block);
            _before[offset / BlockBytes] = block;
        }
    }

    private void RestoreLocked(long block, byte[]? durable, Fate fate, Random random, long length)
    {
        if (fate == Fate.Kept)
            return;
        durable ??= new byte[BlockBytes];
        for (int at = 0; at < BlockBytes && (block * BlockBytes) + at < length; at += SectorBytes)
        {
            int keptBytes = fate == Fate.Lost ? 0 : random.Next(3) switch { 0 => 0, 1 => SectorBytes, _ => random.Next(SectorBytes) };
            long offset = (block * BlockBytes) + at + keptBytes;
            int bytes = (int)Math.Min(SectorBytes - keptBytes, length - offset);
            if (bytes > 0)
                file.Write(durable.AsSpan(at + keptBytes, bytes), offset);
        }
    }

    private enum Fate
    {
        Kept,
        Lost,

        /// <summary>Blocks reached the disk in order, up to one that is torn.</summary>
        Prefix,

        /// <summary>Each sector is kept, lost or torn independently.</summary>
        Mixed,
    }

    private sealed class Region : IMappedRegion
    {
        private readonly FaultyContent _content;
        private readonly IMappedRegion _inner;

        public Region(FaultyContent content, IMappedRegion inner)
        {
            _content = content;
            _inner = inner;
            Durable = new byte[inner.Length];
            Bytes.CopyTo(Durable);
        }

        public byte[] Durable { get; }

        public unsafe Span<byte> Bytes => new((byte*)_inner.Address, checked((int)_inner.Length));

        public nint Address => _inner.Address;

        public long Length => _inner.Length;

        public void Dispose()
        {
            lock (_content._gate)
            {
                if (!_content._regions.Remove(this))
                    return;
                if (!_content._closed)
                    _content.RememberRegionLocked(this);
                _inner.Dispose();
            }
        }
    }
}
