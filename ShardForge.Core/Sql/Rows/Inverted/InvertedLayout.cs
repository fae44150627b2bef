using System.Buffers;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>Receives an index entry. The spans are valid only during the call.</summary>
internal delegate void EntrySink(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value);

/// <summary>The storage layout of an inverted index, in which a row has one entry for each of its tokens.</summary>
/// <remarks><code>
/// entry   table | index | token | primary key | slot of the row       for a lexeme its positions, and otherwise nothing
/// </code>
/// An entry ends like the key of its row. So the entries of a token (its posting list) are in the order of the rows, and each is in the
/// shard of its row. Two rows share no entry, so their writers never conflict. Safe for concurrent use.
/// </remarks>
internal sealed class InvertedLayout
{
    [ThreadStatic]
    private static TokenList? s_tokens;

    private readonly IndexLayout _layout, _primary;
    private readonly int[] _sources;

    private InvertedLayout(Table table, IndexLayout layout, IndexLayout primary, OperatorClass[] classes)
    {
        (_layout, _primary) = (layout, primary);
        Columns = [.. classes.Select((each, i) => new TokenColumn(i, layout.Columns[i].Type, IndexTokenizer.Of(each.Tokens)))];
        Head = layout.RangeOf([]).Start.ToArray();
        RowHead = primary.RangeOf([]).Start.ToArray();
        _sources = [.. Enumerable.Range(0, table.Columns.Count).Where(ordinal => layout.Index.DependsOn(table.Columns[ordinal]))];
    }

    public TokenColumn[] Columns { get; }

    /// <inheritdoc cref="Table.Home"/>
    public SlotRange Home => _layout.Home;

    /// <summary>The bytes that precede the token in an entry's key.</summary>
    public byte[] Head { get; }

    /// <summary>The bytes that precede the primary key in a row's key.</summary>
    public byte[] RowHead { get; }

    /// <summary>Returns null for an index that is stored like a B-tree, as a BRIN index on a timestamp is.</summary>
    public static InvertedLayout? TryCreate(Table table, IndexLayout layout, IndexLayout primary)
    {
        OperatorClass[] classes = layout.Classes;

        // A long text would not fit into the key of an ordered entry, and these methods have no such limit.
        bool isOrdered = layout.Index.Method != OperatorClasses.Gin && !layout.Index.IsExclusion
            && Array.TrueForAll(classes, static each => each.Tokens == TokenScheme.Scalar)
            && Array.TrueForAll(layout.Columns, static column => column.Type.Length > 0 || column.Type == SqlTypes.Numeric);
        return isOrdered ? null : new InvertedLayout(table, layout, primary, classes);
    }

    /// <summary>Builds a row's entries in key order. The row needs only the index's columns.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public void AddEntries(SqlValue[] row, ReadOnlySpan<byte> rowKey, EntrySink sink)
    {
        if (!_layout.Includes(row))
            return;
        TokenList tokens = s_tokens ??= new TokenList();
        try
        {
            foreach (TokenColumn column in Columns)
            {
                if (_layout.ValueOf(column.Position, row) is not { IsNull: false } value)
                    continue;
                tokens.Column = column;
                column.Tokenizer.AddTokens(value, tokens);
            }

            ReadOnlySpan<byte> end = rowKey[RowHead.Length..];
            ArrayBufferWriter<byte> buffer = tokens.Scratch;
            buffer.ResetWrittenCount();
            Span<byte> key = buffer.GetSpan(Head.Length + (2 * TokenColumn.BytesMax) + 2 + end.Length);
            Head.CopyTo(key);
            foreach (int number in tokens.Sort())
            {
                ReadOnlySpan<byte> token = tokens.TokenAt(number);
                token.CopyTo(key[Head.Length..]);
                end.CopyTo(key[(Head.Length + token.Length)..]);
                sink(key[..(Head.Length + token.Length + end.Length)], tokens.ValueAt(number));
            }
        }
        finally
        {
            tokens.Clear();
        }
    }

    public List<StoredEntry> EntriesOf(SqlValue[] row) => EntriesOf(row, _primary.KeyOfRow(row));

    public List<StoredEntry> EntriesOf(SqlValue[] row, byte[] rowKey)
    {
        List<StoredEntry> entries = [];
        AddEntries(row, rowKey, (key, value) => entries.Add(new StoredEntry(key.ToArray(), value.ToArray())));
        return entries;
    }

    /// <summary>Whether an update has certainly left the index's columns as they were.</summary>
    public bool IsUntouched(SqlValue[] old, SqlValue[] row) =>
        Array.TrueForAll(_sources, ordinal => old[ordinal].IsIdentical(row[ordinal]));

    /// <summary>Returns the writes and deletes for an update. Tokens that the row keeps are not written again.</summary>
    public List<StoredEntry> ChangesOf(ChangedRow row, byte[] newKey)
    {
        List<StoredEntry> changes = [];
        if (UniqueKeys.IsSame(row.Key, newKey) && IsUntouched(row.Old, row.New))
            return changes;
        List<StoredEntry> before = EntriesOf(row.Old, row.Key);
        int next = 0;
        foreach (StoredEntry entry in EntriesOf(row.New, newKey))
        {
            while (next < before.Count && before[next].Key.AsSpan().SequenceCompareTo(entry.Key) < 0)
                changes.Add(before[next++] with { Value = null });
            bool isKept = next < before.Count && UniqueKeys.IsSame(before[next].Key, entry.Key);
            if (!isKept || !before[next++].Value.AsSpan().SequenceEqual(entry.Value))
                changes.Add(entry);
        }

        changes.AddRange(before.Skip(next).Select(static entry => entry with { Value = null }));
        return changes;
    }

    public byte[] RowKeyOf(ReadOnlySpan<byte> key) => [.. RowHead, .. key[(Head.Length + TokenColumn.LengthOf(key[Head.Length..]))..]];
}
