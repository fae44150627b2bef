using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Rows.Exclusions;

internal sealed record ConflictingRow(byte[] Key, byte[] Stored, SqlValue[] Values);

/// <summary>Finds the rows that conflict under an exclusion constraint: those for which all its operators hold.</summary>
/// <remarks><code>
/// guard      table | -index | hash of the group, 0 to 255 | slot           locked and written by a commit
/// latch      table | -index | the same plus 256 | slot                     only locked, for one ExclusionRound
/// lock key   table | -index | 512 | transaction | number | slot            only locked, while the transaction's claims hold
/// </code>The group of a row is the values of the columns that are compared with <c>=</c>.</remarks>
internal sealed class ExclusionRule(Table table, TableIndex index)
{
    // A commit locks its guards one after the other, so a large transaction must not have too many.
    private const int GuardCount = 256;

    private readonly IndexLayout _layout = table.Storage.LayoutOf(index);

    public Table Table => table;

    public TableIndex Index => index;

    /// <exception cref="SqlException">The constraint cannot use the operator.</exception>
    public static void Verify(OperatorClass operators, SqlType type, string symbol)
    {
        bool isKnown = operators.Tokens switch
        {
            TokenScheme.Scalar => symbol == "=" || (symbol == "<>" && operators.Method == OperatorClasses.Gist),
            TokenScheme.Interval => symbol is "=" or "&&" || symbol == (type.RangeElement is null ? "<>" : "-|-"),
            _ => throw SqlException.NotSupported($"An exclusion constraint with the operator class {operators.Name}"),
        };
        if (!isKnown)
        {
            throw new SqlException(SqlState.WrongObjectType,
                $"operator {symbol} is not a commutative operator of the operator class for type {type}");
        }
    }

    /// <summary>Returns a key that any two conflicting rows share, or null for a row that can conflict with none.</summary>
    public byte[]? GuardKeyOf(SqlValue[] row) => ValuesOf(row) is { } values ? KeyOf(HashOf(GroupOf(values)), []) : null;

    public byte[] LatchKeyOf(ExclusionProbe probe) => KeyOf(GuardCount + HashOf(probe.Group), []);

    public byte[] LockKeyOf(Guid transaction, int number) =>
        KeyOf(2 * GuardCount, [.. transaction.ToByteArray(), .. BitConverter.GetBytes(number)]);

    private int HashOf(byte[] group) => Slot.OfPartitionKey(group.AsSpan(table.Storage.GuardPrefixOf(index).Length)).Value % GuardCount;

    private byte[] KeyOf(int number, ReadOnlySpan<byte> rest)
    {
        ArrayBufferWriter<byte> bytes = new();
        bytes.Write(table.Storage.GuardPrefixOf(index));
        KeyEncoding.AppendInteger(bytes, number);
        bytes.Write(rest);
        return NamespaceKey.Create(KeyNamespace.Tables, bytes.WrittenSpan, table.Home.Place(Slot.OfPartitionKey(bytes.WrittenSpan)));
    }

    private byte[] GroupOf(SqlValue[] values)
    {
        ArrayBufferWriter<byte> bytes = new();
        bytes.Write(table.Storage.GuardPrefixOf(index));
        for (int i = 0; i < values.Length; i++)
        {
            if (index.Operators[i] == "=")
                KeyEncoding.Append(bytes, _layout.Columns[i].AsHashed(), values[i]);
        }

        return bytes.WrittenSpan.ToArray();
    }

    /// <summary>Returns null for a row that can conflict with none.</summary>
    public ExclusionProbe? ProbeOf(SqlValue[] row)
    {
        if (ValuesOf(row) is not { } values)
            return null;
        int at = index.Operators.TakeWhile(static symbol => symbol is not ("&&" or "-|-")).Count();
        if ((at == values.Length ? (0UL, 0UL) : IntervalTokenizer.BoundsOf(_layout.Columns[at].Type, values[at])) is not var (low, high))
            return null;
        return new ExclusionProbe(GroupOf(values), low, high, [.. values.Select((value, i) =>
        {
            ArrayBufferWriter<byte> bytes = new(32);
            StoredValue.Write(bytes, _layout.Columns[i].Type, value);
            return bytes.WrittenSpan.ToArray();
        })]);
    }

    /// <summary>Returns whether two rows of one group conflict.</summary>
    public bool Conflict(ExclusionProbe one, ExclusionProbe other)
    {
        for (int i = 0; i < one.Values.Length; i++)
        {
            // An enum may have got a label that this rule does not know, so its values are compared as they are stored.
            (SqlType type, string symbol) = (_layout.Columns[i].Type, index.Operators[i]);
            if (symbol != "=" && !(type.Format is EnumFormat ? !UniqueKeys.IsSame(one.Values[i], other.Values[i])
                : Holds(type, symbol, StoredValue.Read(one.Values[i], type), StoredValue.Read(other.Values[i], type))))
            {
                return false;
            }
        }

        return true;
    }

    public bool HaveSameValues(SqlValue[] one, SqlValue[] other) => ValuesOf(one) is { } values && ValuesOf(other) is { } others
        && Enumerable.Range(0, values.Length).All(i => Holds(_layout.Columns[i].Type, "=", values[i], others[i]));

    /// <inheritdoc cref="InvertedLayout.IsUntouched"/>
    public bool IsUntouched(SqlValue[] old, SqlValue[] row) => _layout.Inverted!.IsUntouched(old, row);

    public SqlException Violation(SqlValue[] row, SqlValue[] other, EvaluationContext context) =>
        DuplicateKey.IfNotReady(index)
        ?? Violation("conflicting key value violates exclusion constraint", row, "existing key", other, context);

    /// <summary>Checks all rows, for a new constraint.</summary>
    public async ValueTask CheckAllAsync(IRowStore store, EvaluationContext context, CancellationToken cancellationToken)
    {
        await foreach ((byte[] key, byte[] value) in store.ScanAsync(RowSnapshot.RowsOf(table), new ScanOptions(), cancellationToken)
            .ConfigureAwait(false))
        {
            SqlValue[] row = await ReadAsync(store, key, value, cancellationToken).ConfigureAwait(false);
            if (await FindConflictAsync(store, key, row, cancellationToken).ConfigureAwait(false) is { } other)
                throw Violation("could not create exclusion constraint", row, "key", other.Values, context);
            await Task.Yield();
        }
    }

    /// <summary>Returns a row that conflicts with the given one, other than that with its key.</summary>
    public async ValueTask<ConflictingRow?> FindConflictAsync(
        IRowStore store, byte[]? key, SqlValue[] row, CancellationToken cancellationToken)
    {
        if (ValuesOf(row) is not { } values)
            return null;
        TokenQuery query = TokenQuery.And(_layout.Inverted!.Columns.Select((column, i) => index.Operators[i] == "<>" ? TokenQuery.All
            : column.Tokenizer.QueryOf(column, index.Operators[i], values[i], EvaluationContext.Default)));
        IAsyncEnumerable<KeyValuePair<byte[], byte[]>> candidates = query.IsAll || _layout.IsOutdated
            ? store.ScanAsync(RowSnapshot.RowsOf(table), new ScanOptions(), cancellationToken)
            : InvertedScan.RunAsync(store, _layout.Inverted, query, cancellationToken);
        await foreach ((byte[] otherKey, byte[] value) in candidates.ConfigureAwait(false))
        {
            if (!UniqueKeys.IsSame(key, otherKey)
                && await ReadAsync(store, otherKey, value, cancellationToken).ConfigureAwait(false) is var other
                && ValuesOf(other) is { } others
                && Enumerable.Range(0, values.Length).All(i => Holds(_layout.Columns[i].Type, index.Operators[i], values[i], others[i])))
            {
                return new ConflictingRow(otherKey, value, other);
            }
        }

        return null;
    }

    /// <summary>Returns the values of the constraint's columns, or null if one is NULL or the predicate excludes the row.</summary>
    private SqlValue[]? ValuesOf(SqlValue[] row) =>
        _layout.Includes(row) && _layout.Columns.Select((_, i) => _layout.ValueOf(i, row)).ToArray() is var values
            && !Array.Exists(values, static value => value.IsNull) ? values : null;

    private ValueTask<SqlValue[]> ReadAsync(IRowStore store, byte[] key, byte[] value, CancellationToken cancellationToken) =>
        new LargeValueReader(store, cancellationToken).ReadAsync(table, key, value, _layout.DependsOn);

    private static bool Holds(SqlType type, string symbol, SqlValue left, SqlValue right) => (symbol, type.RangeElement) switch
    {
        ("=" or "<>", _) => type.Format.Compare(left, right) == 0 == (symbol == "="),
        ("&&", { } element) => left.Range.Overlaps(right.Range, element),
        (_, { } element) => left.Range.IsAdjacent(right.Range, element),
        _ => NetworkAddress.Of(left).Contains(NetworkAddress.Of(right)) || NetworkAddress.Of(right).Contains(NetworkAddress.Of(left)),
    };

    private SqlException Violation(string message, SqlValue[] row, string word, SqlValue[] other, EvaluationContext context) =>
        new(SqlState.ExclusionViolation, $"{message} \"{index.Name}\"")
        {
            Detail = $"{DuplicateKey.Describe(table, index, row, context)} conflicts with "
                + $"{DuplicateKey.Describe(table, index, other, context, word)}.",
            SchemaName = table.Schema,
            TableName = table.Name,
            ConstraintName = index.Name,
        };
}
