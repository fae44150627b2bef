using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;
using System.Runtime.Intrinsics.X86;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>
/// A cursor within one block, which decodes each prefix-compressed key into its own buffer. Reusable. The caller keeps the block pinned.
/// </summary>
/// <remarks>
/// Not thread-safe. A backward step rescans from the preceding restart point, which is cheap because intervals are short. The buffer starts
/// with the bytes that the last entry shared with its restart key, and the next entry can share no more than those.
/// </remarks>
internal sealed unsafe class BlockCursor
{
    private const int AheadBytes = 384;

    private BlockView _block;
    private byte[] _buffer;             // pinned, and has room for a vector after the key
    private byte* _key;
    private int _room, _keyBytes, _sharedMax, _untilRestart, _entry, _valueBytes;
    private byte* _value;

    public BlockCursor()
    {
        _buffer = [];
        Grow(64);
    }

    public bool IsValid => (uint)_entry < (uint)_block.EntryCount;

    /// <summary>The address of the current key, valid until the next move.</summary>
    public bool IsAtLast => _entry == _block.EntryCount - 1;

    public byte* KeyAt => _key;

    public int KeyBytes => _keyBytes;

    public ReadOnlySpan<byte> Key => new(_key, _keyBytes);

    public byte* ValueAt => _value;

    public int ValueBytes => _valueBytes;

    public ReadOnlySpan<byte> Value => new(_value, _valueBytes);

    public ulong Trailer => _block.Trailer(_entry);

    /// <summary>Switches to a block, with no current entry.</summary>
    public void Open(in BlockView block)
    {
        _block = block;
        _entry = block.EntryCount;
        Invariant.Poison(_buffer);
    }

    /// <summary>Forgets the block.</summary>
    public void Close()
    {
        _block = default;
        _entry = 0;
    }

    public void SeekFirst()
    {
        if (_block.EntryCount == 0)
        {
            _entry = 0;
            return;
        }

        ToRestart(0);
    }

    public void SeekLast() => SeekEntry(_block.EntryCount - 1);

    public void Seek(ReadOnlySpan<byte> key, ulong trailer)
    {
        if (_block.EntryCount == 0)
            return;
        ToRestart(_block.FindRestart(key, trailer));
        while (EntryTrailer.Compare(Key, Trailer, key, trailer) < 0)
        {
            if (!MoveNext())
                return;
        }
    }

    /// <summary>Moves to the first entry at or after (key, trailer), using a cached block's tags instead of a linear scan.</summary>
    public void Seek(CachedBlock* block, ReadOnlySpan<byte> key, ulong trailer)
    {
        int entry = BlockTags.FindAtOrAfter(block, _block, key, trailer), interval = _block.RestartInterval;
        _entry = entry;
        if (entry >= _block.EntryCount)
            return;
        int behindRestart = entry % interval;
        _untilRestart = 0;
        Decode(BlockTags.Entry(block, _block, entry - behindRestart));
        if (behindRestart == 0)
            return;
        _untilRestart = interval - behindRestart;
        Decode(BlockTags.Entry(block, _block, entry));
    }

    public void SeekBefore(ReadOnlySpan<byte> key, ulong trailer)
    {
        Seek(key, trailer);
        SeekEntry((IsValid ? _entry : _block.EntryCount) - 1);
    }

    /// <returns>False if there is no next entry.</returns>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool MoveNext()
    {
        if (++_entry >= _block.EntryCount)
            return false;
        byte* next = _value + _valueBytes;

        // Each entry's address depends on the one before, which defeats hardware prefetching. Prefetching past the block is harmless.
        if (Sse.IsSupported)
        {
            Sse.PrefetchNonTemporal(next + AheadBytes);
            Sse.PrefetchNonTemporal(next + AheadBytes + 64);
        }

        Decode(next);
        return true;
    }

    /// <summary>See <see cref="EntryCursor.TryReadAhead"/>.</summary>
    public bool TryReadAhead(ReadAheadBatch entries, ulong sequence, ReadOnlySpan<byte> end)
    {
        byte* next = _value + _valueBytes, key = entries.KeyRoom, keysEnd = key + ReadAheadBatch.KeyBytesMax, restartKey = _key;
        int count = 0, countMax = Math.Min(ReadAheadBatch.CountMax, _block.EntryCount - _entry - 1);
        for (; count < countMax; count++)
        {
            ulong trailer = _block.Trailer(_entry + 1);
            _block.DecodeEntry(ref next, out int shared, out int own, out int valueBytes);
            bool isRestart = _untilRestart == 0;

            // Just stop at a malformed entry; the next ordinary step reports it.
            if (EntryTrailer.Kind(trailer) != EntryKind.Put || EntryTrailer.Sequence(trailer) > sequence
                || shared > (isRestart ? 0 : _sharedMax) || (long)shared + own > keysEnd - key)
            {
                break;
            }

            CopyVectors(restartKey, key, shared);
            CopyVectors(next, key + shared, own);
            if (!end.IsEmpty && ShortBytes.Compare(new(key, shared + own), end) >= 0)
                break;
            if (isRestart)
                restartKey = next;
            (_untilRestart, _sharedMax) = isRestart ? (_block.RestartInterval - 1, own) : (_untilRestart - 1, shared);
            _entry++;
            entries[count] = new(key, shared + own, next + own, valueBytes);
            key += shared + own;
            next += own + valueBytes;
        }

        entries.Count = count;
        if (count > 0)
            StandOn(entries[count - 1]);
        return count > 0;
    }

    public void MovePrevious() => SeekEntry(_entry - 1);

    /// <summary>Copies in whole vectors, so it may read and write up to 16 extra bytes.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static void CopyVectors(byte* source, byte* target, int bytes)
    {
        Vector128.Load(source).Store(target);
        for (int at = Vector128<byte>.Count; at < bytes; at += Vector128<byte>.Count)
            Vector128.Load(source + at).Store(target + at);
    }

    private void StandOn(in ReadAheadBatch.Entry entry)
    {
        (_keyBytes, _valueBytes) = (entry.Key.Length, entry.Value.Length);
        if (_keyBytes > _room)
            Grow(_keyBytes);
        ShortBytes.Copy(entry.Key, _buffer);
        _value = entry.ValueAt;
    }

    private void SeekEntry(int entry)
    {
        if (entry < 0)
        {
            _entry = _block.EntryCount;
            return;
        }

        ToRestart(entry / _block.RestartInterval);
        while (_entry < entry)
            MoveNext();
    }

    private void ToRestart(int restart)
    {
        _entry = restart * _block.RestartInterval;
        _untilRestart = 0;
        Decode(_block.Restart(restart));
    }

    private void Decode(byte* at)
    {
        _block.DecodeEntry(ref at, out int shared, out int own, out int valueBytes);
        bool isRestart = --_untilRestart < 0;
        if (isRestart)
        {
            _untilRestart = _block.RestartInterval - 1;
            _sharedMax = 0;
        }

        if (shared > _sharedMax)
            BlockView.ThrowMalformed();
        int keyBytes = shared + own;
        if (keyBytes > _room)
            Grow(keyBytes);

        // Reading 16 bytes is always safe, because the block's 16-byte tail follows its entries.
        if (own <= Vector128<byte>.Count)
            Vector128.Load(at).Store(_key + shared);
        else
            new ReadOnlySpan<byte>(at, own).CopyTo(new Span<byte>(_key + shared, own));
        _sharedMax = isRestart ? own : shared;
        _keyBytes = keyBytes;
        _value = at + own;
        _valueBytes = valueBytes;
    }

    private void Grow(int keyBytes)
    {
        _room = Math.Max(keyBytes, 2 * _room);
        byte[] larger = GC.AllocateArray<byte>(_room + Vector128<byte>.Count, pinned: true);
        _buffer.AsSpan(0, Math.Min(_buffer.Length, _room)).CopyTo(larger);
        _buffer = larger;
        _key = (byte*)Unsafe.AsPointer(ref MemoryMarshal.GetArrayDataReference(larger));
    }
}
