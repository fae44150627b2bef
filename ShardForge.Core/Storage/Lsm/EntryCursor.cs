using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm;

/// <summary>
/// A cursor over the internal entries of a memtable, an SSTable, a level or a merge of these, ordered by key ascending, then newest first.
/// </summary>
/// <remarks>
/// Key and value are valid until the next move. After a forward seek (<see cref="SeekFirst"/>, <see cref="Seek"/>) only
/// <see cref="MoveNext"/> is allowed; after a backward seek (<see cref="SeekLast"/>, <see cref="SeekBefore"/>) only
/// <see cref="MovePrevious"/>. Changing direction takes a new seek, which keeps merging simple. Not thread-safe.
/// <para>Each move stores the current entry in fields, so that reading it needs no virtual call. The fields point into native or pinned
/// memory.</para>
/// </remarks>
internal abstract unsafe class EntryCursor : IDisposable
{
    private byte* _key, _value;
    private int _keyBytes, _valueBytes;

    public bool IsValid { get; private set; }

    public ReadOnlySpan<byte> Key => new(_key, _keyBytes);

    public ulong Trailer { get; private set; }

    public ReadOnlySpan<byte> Value => new(_value, _valueBytes);

    /// <summary>The key's first bytes (<see cref="Common.AbbreviatedKey"/>), cached here by the merging cursor to speed up
    /// comparisons.</summary>
    internal ulong Word { get; set; }

    public abstract void SeekFirst();

    public abstract void SeekLast();

    /// <summary>
    /// Prefetches the memory that the next <see cref="Seek"/> will read, so that the cache misses of several cursors overlap. That seek
    /// must be the next call.
    /// </summary>
    public virtual void PrepareSeek(ReadOnlySpan<byte> key, ulong trailer) { }

    /// <summary>Moves to the first entry at or after (key, trailer).</summary>
    public abstract void Seek(ReadOnlySpan<byte> key, ulong trailer);

    /// <summary>Moves to the last entry before (key, trailer).</summary>
    public abstract void SeekBefore(ReadOnlySpan<byte> key, ulong trailer);

    public abstract void MoveNext();

    /// <summary>Reads a batch of readily available entries, for as long as they are puts visible at the given sequence number.</summary>
    /// <param name="entries">Receives the entries. The cursor stops on the last one.</param>
    /// <param name="sequence">The reader's sequence number.</param>
    /// <param name="end">The exclusive upper bound of the keys, or empty for no bound.</param>
    /// <returns>False if nothing was read and the cursor has not moved.</returns>
    public virtual bool TryReadAhead(ReadAheadBatch entries, ulong sequence, ReadOnlySpan<byte> end) => false;

    public abstract void MovePrevious();

    public abstract void Dispose();

    /// <summary>Sets the current entry. Its bytes must stay at the same address until the next move.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    protected void SetCurrent(byte* key, int keyBytes, ulong trailer, byte* value, int valueBytes)
    {
        _key = key;
        _keyBytes = keyBytes;
        Trailer = trailer;
        _value = value;
        _valueBytes = valueBytes;
        IsValid = true;
    }

    /// <summary>Sets the current entry from spans over native memory.</summary>
    protected void SetCurrent(ReadOnlySpan<byte> key, ulong trailer, ReadOnlySpan<byte> value) =>
        SetCurrent(
            (byte*)Unsafe.AsPointer(ref MemoryMarshal.GetReference(key)), key.Length, trailer,
            (byte*)Unsafe.AsPointer(ref MemoryMarshal.GetReference(value)), value.Length);

    /// <summary>Sets the current entry to that of another cursor.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    protected void SetCurrent(EntryCursor other) => SetCurrent(other._key, other._keyBytes, other.Trailer, other._value, other._valueBytes);

    /// <summary>Marks the cursor as having no current entry.</summary>
    protected void Invalidate() => IsValid = false;
}
