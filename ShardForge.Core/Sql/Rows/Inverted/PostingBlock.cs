using System.Runtime.CompilerServices;
using ShardForge.Common;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>Entries of a posting list in memory. Each has a row and a value, and an <see cref="AbbreviatedKey"/> of the row.</summary>
internal sealed class PostingBlock
{
    private const int FirstEntries = 32, UsualEntryBytes = 12;

    private Entry[] _entries = [];
    private byte[] _bytes = [];

    private readonly record struct Entry(ulong Word, int Start, int RowBytes, int ValueBytes);

    public int Count { get; private set; }

    /// <summary>The size of all rows and values.</summary>
    public int Bytes { get; private set; }

    public long MemoryBytes => _bytes.Length + ((long)_entries.Length * Unsafe.SizeOf<Entry>());

    public ReadOnlySpan<byte> RowAt(int index) => RowOf(_entries[index]);

    public ReadOnlySpan<byte> ValueAt(int index) =>
        _bytes.AsSpan(_entries[index].Start + _entries[index].RowBytes, _entries[index].ValueBytes);

    /// <summary>Empties the block, and makes room for a number of entries.</summary>
    public void Clear(int expectedCount)
    {
        (Count, Bytes) = (0, 0);
        if (_entries.Length < expectedCount)
            _entries = GC.AllocateUninitializedArray<Entry>(expectedCount);
        if (_bytes.Length < expectedCount * UsualEntryBytes)
            _bytes = GC.AllocateUninitializedArray<byte>(expectedCount * UsualEntryBytes);
    }

    public void Add(ReadOnlySpan<byte> row, ReadOnlySpan<byte> value)
    {
        int end = Bytes + row.Length + value.Length;
        if (Count == _entries.Length)
            Array.Resize(ref _entries, Math.Max(2 * Count, FirstEntries));
        if (end > _bytes.Length)
            Array.Resize(ref _bytes, Math.Max(2 * _bytes.Length, end));
        row.CopyTo(_bytes.AsSpan(Bytes));
        value.CopyTo(_bytes.AsSpan(Bytes + row.Length));
        _entries[Count++] = new Entry(AbbreviatedKey.Of(row), Bytes, row.Length, value.Length);
        Bytes = end;
    }

    /// <summary>Returns the first entry from <paramref name="first"/> on whose row is not before the given one, or the count.</summary>
    public int Find(int first, ReadOnlySpan<byte> row)
    {
        ulong word = AbbreviatedKey.Of(row);
        ReadOnlySpan<Entry> entries = _entries.AsSpan(0, Count);
        while (first < entries.Length
            && (entries[first].Word < word || (entries[first].Word == word && RowOf(entries[first]).SequenceCompareTo(row) < 0)))
        {
            first++;
        }

        return first;
    }

    public void Sort() => _entries.AsSpan(0, Count).Sort(
        (x, y) => x.Word != y.Word ? x.Word.CompareTo(y.Word) : RowOf(x).SequenceCompareTo(RowOf(y)));

    /// <summary>Keeps only the first entries, and frees the bytes of the others.</summary>
    public void Truncate(int count)
    {
        byte[] old = _bytes;
        (_bytes, Count, Bytes) = (GC.AllocateUninitializedArray<byte>(old.Length), 0, 0);
        foreach (Entry entry in _entries.AsSpan(0, count))
            Add(old.AsSpan(entry.Start, entry.RowBytes), old.AsSpan(entry.Start + entry.RowBytes, entry.ValueBytes));
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private ReadOnlySpan<byte> RowOf(in Entry entry) => _bytes.AsSpan(entry.Start, entry.RowBytes);
}
