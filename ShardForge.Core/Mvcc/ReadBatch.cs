using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>User keys that are read together as of one timestamp, with their values as far as they are known.</summary>
/// <remarks>One for each thread, so such reads allocate nothing; it never lives across an await.</remarks>
internal sealed class ReadBatch : IDisposable
{
    // A buffer that once held large values is not kept for ever by every thread of the pool.
    private const int KeptBytesMax = 256 * 1024;

    [ThreadStatic]
    [SuppressMessage("Style", "IDE1006", Justification = "The prefix says that each thread has its own; the naming rule cannot tell.")]
    private static ReadBatch? t_free;

    private readonly ByteList _keys = new(), _engineKeys = new(), _values = new();

    // Of each key: its item among the values, or what IManyVersions has in the place of one; and where the user's bytes begin in it.
    private (int Item, int HeaderBytes)[] _found = new (int, int)[64];

    public int Count => _keys.Count;

    /// <summary>Takes this thread's batch, empty; another call before that is disposed makes a new one.</summary>
    public static ReadBatch Rent()
    {
        ReadBatch batch = t_free ?? new ReadBatch();
        t_free = null;
        return batch;
    }

    public ReadOnlySpan<byte> KeyAt(int place) => _keys[place];

    public bool IsKnown(int place) => _found[place].Item != IManyVersions.Unknown;

    /// <summary>False: the key is absent, or not known.</summary>
    public bool TryGetValue(int place, out ReadOnlySpan<byte> value)
    {
        (int item, int headerBytes) = _found[place];
        value = item >= 0 ? _values[item][headerBytes..] : default;
        return item >= 0;
    }

    /// <summary>Adds a key whose value is not known, and which the caller fills in at once.</summary>
    public Span<byte> AddBlank(int keyBytes)
    {
        Span<byte> key = _keys.GetSpan(keyBytes)[..keyBytes];
        _keys.Advance(keyBytes);
        if (Count == _found.Length)
            Array.Resize(ref _found, 2 * Count);
        _found[_keys.EndItem()] = (IManyVersions.Unknown, 0);
        return key;
    }

    /// <summary>Adds a key that was read otherwise.</summary>
    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        key.CopyTo(AddBlank(key.Length));
        _found[Count - 1] = (_values.Add(value), 0);
    }

    /// <summary>Reads the newest version at or below a timestamp of the keys at some places.</summary>
    /// <remarks>A value that expires stays unknown, and so does what comes after <see cref="IManyVersions.ValueBytesMax"/>.</remarks>
    public void Read(IStorageEngine engine, ReadOnlySpan<int> places, Timestamp readAt)
    {
        // The engine of another shard may have failed in the middle of a value.
        _values.DropOpenItem();
        Span<int> found = stackalloc int[IManyVersions.KeysMax];
        for (int first = 0; first < places.Length; first += found.Length)
        {
            ReadOnlySpan<int> some = places.Slice(first, Math.Min(found.Length, places.Length - first));
            _engineKeys.Clear(KeptBytesMax);
            foreach (int place in some)
            {
                _engineKeys.Advance(MvccKey.WriteVersion(_engineKeys.GetSpan(MvccKey.BytesMax(_keys[place].Length)), _keys[place], readAt));
                _engineKeys.EndItem();
            }

            if (some.Length > 1 && engine is IManyVersions many)
                many.GetVersions(_engineKeys, MvccKey.SuffixBytes, _values, found);
            else
                found.Fill(IManyVersions.Unknown);
            for (int i = 0; i < some.Length; i++)
                _found[some[i]] = Judge(found[i] == IManyVersions.Unknown ? ReadAlone(engine, _engineKeys[i]) : found[i]);
        }
    }

    /// <summary>What was read of these keys does not count.</summary>
    public void Forget(ReadOnlySpan<int> places)
    {
        foreach (int place in places)
            _found[place] = (IManyVersions.Unknown, 0);
    }

    public void Dispose()
    {
        _keys.Clear(KeptBytesMax);
        _engineKeys.Clear(KeptBytesMax);
        _values.Clear(KeptBytesMax);
        t_free = this;
    }

    private int ReadAlone(IStorageEngine engine, ReadOnlySpan<byte> engineKey) =>
        _values.Bytes >= IManyVersions.ValueBytesMax ? IManyVersions.Unknown
        : engine.TryGetVersion(engineKey, MvccKey.SuffixBytes, stackalloc byte[MvccKey.SuffixBytes], _values) ? _values.EndItem()
        : IManyVersions.Absent;

    private (int Item, int HeaderBytes) Judge(int item)
    {
        if (item < 0)
            return (item, 0);
        if (VersionHeader.IsPlain(_values[item], out int headerBytes))
            return (item, headerBytes);
        VersionHeader header = VersionHeader.Read(_values[item], out headerBytes);
        return (!header.Expiry.IsZero ? IManyVersions.Unknown : header.IsDeleted ? IManyVersions.Absent : item, headerBytes);
    }
}
