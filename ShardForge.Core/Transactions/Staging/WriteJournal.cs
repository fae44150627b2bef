using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.Transactions.Staging;

/// <summary>A buffered write, and the number of the last savepoint that was set before it.</summary>
internal readonly record struct JournalEntry(byte[] Key, byte[]? Value, int Savepoint);

/// <summary>Lists the buffered writes that may be staged, with their savepoints. Not thread-safe.</summary>
/// <remarks>
/// The write buffer has only the last value of a key. After <c>set n = 1; savepoint s; set n = 2</c> both values must be staged, because a
/// rollback to s brings the first one back (R86).
/// </remarks>
internal sealed class WriteJournal
{
    private const byte OneByteInteger = 0x81, FirstUserTable = 100, RowTraces = 50;

    private readonly List<JournalEntry> _entries = [];

    public int Count => _entries.Count;

    /// <summary>The estimated memory of the listed writes.</summary>
    public long MemoryBytes { get; private set; }

    /// <summary>Whether a key belongs to a user's table, or is a row trace. The catalog and user keys always stay in the buffer.</summary>
    public static bool IsStageable(ReadOnlySpan<byte> key) => NamespaceKey.NamespaceOf(key) == KeyNamespace.Tables
        && key[NamespaceKey.HeadBytes..] is not [OneByteInteger, < FirstUserTable and not RowTraces, ..];

    /// <summary>The writes, oldest first.</summary>
    public IReadOnlyList<JournalEntry> Entries => _entries;

    public void Clear()
    {
        _entries.Clear();
        MemoryBytes = 0;
    }

    public void Add(byte[] key, byte[]? value, int savepoint)
    {
        _entries.Add(new JournalEntry(key, value, savepoint));
        MemoryBytes += SizeOf(_entries[^1]);
    }

    /// <summary>Removes the writes that were made after a savepoint.</summary>
    public void RollbackTo(long savepoint)
    {
        for (; _entries is [.., var last] && last.Savepoint >= savepoint; _entries.RemoveAt(_entries.Count - 1))
            MemoryBytes -= SizeOf(last);
    }

    /// <summary>
    /// Returns the writes by key, and then oldest first. Of a key's writes between two savepoints, only the last is kept.
    /// </summary>
    /// <param name="buffer">The write buffer, which is already sorted and has all that is needed if no savepoint lies in between.</param>
    public IEnumerable<JournalEntry> InKeyOrder(SortedMap buffer)
    {
        if (_entries.Count == 0)
            return [];
        int savepoint = _entries[0].Savepoint;
        return savepoint != _entries[^1].Savepoint ? Sort()
            : buffer.In(KeyRange.All, reverse: false).Where(static each => IsStageable(each.Key))
                .Select(each => new JournalEntry(each.Key, each.Value, savepoint));
    }

    private IEnumerable<JournalEntry> Sort()
    {
        JournalEntry[] sorted = [.. _entries.OrderBy(static each => each.Key, ByteOrder.Instance)];
        for (int i = 0; i < sorted.Length; i++)
        {
            Invariant.Check(IsStageable(sorted[i].Key));
            if (i + 1 == sorted.Length || sorted[i + 1].Savepoint != sorted[i].Savepoint
                || !sorted[i + 1].Key.AsSpan().SequenceEqual(sorted[i].Key))
                yield return sorted[i];
        }
    }

    private static long SizeOf(JournalEntry entry) => TransactionMemory.OfWrites(1, entry.Key.Length + (entry.Value?.Length ?? 0));
}
