using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>A set of user keys that are read together at one timestamp, with the values found so far.</summary>
/// <remarks>Each thread reuses one batch, so these reads do not allocate. A batch must not be held across an await.</remarks>
internal sealed class ReadBatch : IDisposable
{
    // Larger buffers are released, so that one large read does not pin memory on every thread-pool thread. The buffer of a
    // full batch is kept, or every batch of wide rows would grow a new one on the large object heap.
    private const int KeptBytesMax = 3 * IMultiVersionGet.ValueBytesMax;

    [ThreadStatic]
    [SuppressMessage("Style", "IDE1006", Justification = "The prefix says that each thread has its own; the naming rule cannot tell.")]
    private static ReadBatch? t_free;

    private readonly ByteList _keys = new(), _engineKeys = new(), _values = new();

    // For each key: its index in _values (or IMultiVersionGet.Unknown or Absent), and the length of the version header there.
    private (int Item, int HeaderBytes)[] _found = new (int, int)[64];

    public int Count => _keys.Count;

    /// <summary>Rents this thread's empty batch. If that batch is still in use, a new one is allocated.</summary>
    public static ReadBatch Rent()
    {
        ReadBatch batch = t_free ?? new ReadBatch();
        t_free = null;
        return batch;
    }

    public ReadOnlySpan<byte> KeyAt(int place) => _keys[place];

    public bool IsKnown(int place) => _found[place].Item != IMultiVersionGet.Unknown;

    /// <summary>Gets a key's value. Returns false if the key is absent or its value is not known yet.</summary>
    public bool TryGetValue(int place, out ReadOnlySpan<byte> value)
    {
        (int item, int headerBytes) = _found[place];
        value = item >= 0 ? _values[item][headerBytes..] : default;
        return item >= 0;
    }

    /// <summary>Adds a key with an unknown value, and returns the span into which the caller must write the key at once.</summary>
    public Span<byte> AddBlank(int keyBytes)
    {
        Span<byte> key = _keys.GetSpan(keyBytes)[..keyBytes];
        _keys.Advance(keyBytes);
        if (Count == _found.Length)
            Array.Resize(ref _found, 2 * Count);
        _found[_keys.EndItem()] = (IMultiVersionGet.Unknown, 0);
        return key;
    }

    /// <summary>Adds a key whose value the caller has already read.</summary>
    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        key.CopyTo(AddBlank(key.Length));
        _found[Count - 1] = (_values.Add(value), 0);
    }

    /// <summary>Reads the newest version at or below a timestamp for the keys at the given indexes.</summary>
    /// <remarks>
    /// Values with an expiry stay unknown, as do all values once the batch holds <see cref="IMultiVersionGet.ValueBytesMax"/>.
    /// </remarks>
    public void Read(IStorageEngine engine, ReadOnlySpan<int> places, Timestamp readAt)
    {
        // The engine of another shard may have failed in the middle of a value.
        _values.DropOpenItem();
        Span<int> found = stackalloc int[IMultiVersionGet.KeysMax];
        for (int first = 0; first < places.Length; first += found.Length)
        {
            ReadOnlySpan<int> some = places.Slice(first, Math.Min(found.Length, places.Length - first));
            _engineKeys.Clear(KeptBytesMax);
            foreach (int place in some)
            {
                _engineKeys.Advance(MvccKey.WriteVersion(_engineKeys.GetSpan(MvccKey.BytesMax(_keys[place].Length)), _keys[place], readAt));
                _engineKeys.EndItem();
            }

            if (some.Length > 1 && engine is IMultiVersionGet many)
                many.GetVersions(_engineKeys, MvccKey.SuffixBytes, _values, found);
            else
                found.Fill(IMultiVersionGet.Unknown);
            for (int i = 0; i < some.Length; i++)
                _found[some[i]] = Judge(found[i] == IMultiVersionGet.Unknown ? ReadAlone(engine, _engineKeys[i]) : found[i]);
        }
    }

    /// <summary>Discards what was read for the keys at the given indexes, so that their values are unknown again.</summary>
    public void Forget(ReadOnlySpan<int> places)
    {
        foreach (int place in places)
            _found[place] = (IMultiVersionGet.Unknown, 0);
    }

    public void Dispose()
    {
        _keys.Clear(KeptBytesMax);
        _engineKeys.Clear(KeptBytesMax);
        _values.Clear(KeptBytesMax);
        t_free = this;
    }

    private int ReadAlone(IStorageEngine engine, ReadOnlySpan<byte> engineKey) =>
        _values.Bytes >= IMultiVersionGet.ValueBytesMax ? IMultiVersionGet.Unknown
        : engine.TryGetVersion(engineKey, MvccKey.SuffixBytes, stackalloc byte[MvccKey.SuffixBytes], _values) ? _values.EndItem()
        : IMultiVersionGet.Absent;

    private (int Item, int HeaderBytes) Judge(int item)
    {
        if (item < 0)
            return (item, 0);
        if (VersionHeader.IsPlain(_values[item], out int headerBytes))
            return (item, headerBytes);
        VersionHeader header = VersionHeader.Read(_values[item], out headerBytes);
        return (!header.Expiry.IsZero ? IMultiVersionGet.Unknown : header.IsDeleted ? IMultiVersionGet.Absent : item, headerBytes);
    }
}
