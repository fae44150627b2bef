using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>Iterates, forward or in reverse, over the keys that one transaction has staged in a range. Not thread-safe.</summary>
/// <remarks>
/// A key whose writes were all rolled back is returned too, without a write. There may be millions of them in a row, so only the caller
/// can bound the work of a step. The cursor does not skip the keys that a split has moved away.
/// </remarks>
internal sealed class StagedCursor : IDisposable
{
    private const int StepsBeforeSeek = 8;

    private readonly IStorageIterator _entries;
    private readonly bool _reverse;
    private readonly ulong _upTo;
    private byte[] _prefix = [], _key = [], _stored = [];
    private int _prefixBytes, _keyBytes;
    private bool _isBegun, _hasEntry;

    /// <param name="engine">The engine to read.</param>
    /// <param name="transaction">The transaction, whose ranges must overlap <paramref name="range"/>.</param>
    /// <param name="range">The user keys to visit.</param>
    /// <param name="reverse">Whether to go from the last key to the first.</param>
    /// <param name="options">The options of the engine's scan.</param>
    /// <param name="upTo">Writes with a higher sequence number are ignored.</param>
    public StagedCursor(IStorageEngine engine, StagedTransaction transaction, KeyRange range, bool reverse, StorageScanOptions options,
        ulong upTo = ulong.MaxValue)
    {
        Invariant.Check(transaction.Overlaps(range));
        (Transaction, _reverse, _upTo) = (transaction, reverse, upTo);
        ReadOnlySpan<byte> start = transaction.Ranges[0].Start.Span, end = transaction.Ranges[^1].End.Span;
        start = range.Start.Span.SequenceCompareTo(start) > 0 ? range.Start.Span : start;
        end = range.HasEnd && range.End.Span.SequenceCompareTo(end) < 0 ? range.End.Span : end;
        _entries = engine.Scan(KeyRange.Between(StagedKey.Before(transaction.Id, start), StagedKey.Before(transaction.Id, end)), options);
    }

    public StagedTransaction Transaction { get; }

    /// <summary>The current user key, which is valid until the next move.</summary>
    public ReadOnlySpan<byte> Key => _key.AsSpan(0, _keyBytes);

    /// <summary>The key's last write that counts, or null if it has none. Its bytes are valid until the next move.</summary>
    public StagedWrite? Write { get; private set; }

    private ReadOnlySpan<byte> Prefix => _prefix.AsSpan(0, _prefixBytes);

    /// <exception cref="InvalidDataException">A stored write is corrupt.</exception>
    public bool MoveNext()
    {
        if (_reverse)
            _hasEntry = _isBegun ? _entries.SeekForPrevious(Prefix) : _entries.SeekLast();
        else if (!_isBegun)
            _hasEntry = _entries.MoveNext();
        _isBegun = true;
        if (!_hasEntry)
            return false;

        ReadOnlySpan<byte> engineKey = _entries.Key;
        if (_prefix.Length < engineKey.Length)
            (_prefix, _key) = (new byte[2 * engineKey.Length], new byte[4 * engineKey.Length]);
        engineKey.CopyTo(_prefix);
        (_prefixBytes, _keyBytes, Write) = (engineKey.Length - MvccKey.SuffixBytes, StagedKey.ReadUserKey(engineKey, _key).Length, null);
        if (_reverse)
            _hasEntry = _entries.Seek(Prefix);

        for (int steps = 0; _hasEntry && _entries.Key.StartsWith(Prefix); steps++)
        {
            ulong sequence = MvccKey.ReadSuffix(_entries.Key[_prefixBytes..]).Value;
            if (Write is null && sequence <= _upTo && Transaction.LiveAtOrBelow(sequence) == sequence)
                Write = StagedWrite.Of(sequence, Keep(_entries.Value));
            _hasEntry = Write is null || steps < StepsBeforeSeek ? _entries.MoveNext() : _entries.Seek(MvccKey.AfterAllVersions(Prefix));
        }
        return true;
    }

    public void Dispose() => _entries.Dispose();

    private ReadOnlyMemory<byte> Keep(ReadOnlySpan<byte> stored)
    {
        if (_stored.Length < stored.Length)
            _stored = new byte[Math.Max(stored.Length, 2 * _stored.Length)];
        stored.CopyTo(_stored);
        return _stored.AsMemory(0, stored.Length);
    }
}
