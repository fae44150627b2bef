using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>Finds the rows that conflict under an exclusion constraint: those for which all its operators hold.</summary>
internal sealed class ExclusionRule(Table table, TableIndex index)
{
    // A commit locks its guards one after the other, so a large transaction must not have too many.
    private const int GuardCount = 256;

    private readonly IndexLayout _layout = table.Storage.LayoutOf(index);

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
    /// <remarks><code>guard   table | -index | hash of the columns that are compared with = | slot</code></remarks>
    public byte[]? GuardKeyOf(SqlValue[] row)
    {
        if (ValuesOf(row) is not { } values)
            return null;
        ArrayBufferWriter<byte> bytes = new();
        for (int i = 0; i < values.Length; i++)
        {
            if (index.Operators[i] == "=")
                KeyEncoding.Append(bytes, KeyColumn.Ascending(_layout.Columns[i].Type), values[i]);
        }

        int number = Slot.OfPartitionKey(bytes.WrittenSpan).Value % GuardCount;
        bytes.ResetWrittenCount();
        bytes.Write(table.Storage.GuardPrefixOf(index));
        KeyEncoding.AppendInteger(bytes, number);
        return NamespaceKey.Create(KeyNamespace.Tables, bytes.WrittenSpan, Slot.OfPartitionKey(bytes.WrittenSpan));
    }

    /// <summary>Checks the row that has a key now, if any, against all others.</summary>
    /// <exception cref="SqlException">23P01: another row conflicts with it.</exception>
    public async ValueTask CheckAsync(IRowStore store, byte[] key, EvaluationContext context, CancellationToken cancellationToken)
    {
        if (await store.GetManyAsync([key], cancellationToken).ConfigureAwait(false) is not [{ } value])
            return;
        SqlValue[] row = table.Storage.Read(key, value);
        if (await FindConflictAsync(store, key, row, cancellationToken).ConfigureAwait(false) is { } other)
            throw Violation("conflicting key value violates exclusion constraint", row, "existing key", other, context);
    }

    /// <summary>Checks all rows, for a new constraint.</summary>
    public async ValueTask CheckAllAsync(IRowStore store, EvaluationContext context, CancellationToken cancellationToken)
    {
        await foreach ((byte[] key, byte[] value) in store.ScanAsync(RowSnapshot.RowsOf(table), new ScanOptions(), cancellationToken)
            .ConfigureAwait(false))
        {
            SqlValue[] row = table.Storage.Read(key, value);
            if (await FindConflictAsync(store, key, row, cancellationToken).ConfigureAwait(false) is { } other)
                throw Violation("could not create exclusion constraint", row, "key", other, context);
            await Task.Yield();
        }
    }

    /// <summary>Returns a row that conflicts with the given one, other than that with its key.</summary>
    public async ValueTask<SqlValue[]?> FindConflictAsync(IRowStore store, byte[]? key, SqlValue[] row, CancellationToken cancellationToken)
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
            if (!UniqueKeys.IsSame(key, otherKey) && table.Storage.Read(otherKey, value) is var other && ValuesOf(other) is { } others
                && Enumerable.Range(0, values.Length).All(i => Holds(_layout.Columns[i].Type, index.Operators[i], values[i], others[i])))
            {
                return other;
            }
        }

        return null;
    }

    /// <summary>Returns the values of the constraint's columns, or null if one is NULL or the predicate excludes the row.</summary>
    private SqlValue[]? ValuesOf(SqlValue[] row) =>
        _layout.Includes(row) && _layout.Columns.Select((_, i) => _layout.ValueOf(i, row)).ToArray() is var values
            && !Array.Exists(values, static value => value.IsNull) ? values : null;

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
