using System.Buffers;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl.Partitions;

/// <summary>Builds and checks the key of a partitioned table and the bounds of its partitions.</summary>
internal sealed class PartitionKeyBuilder(DdlContext context)
{
    /// <summary>Applies PARTITION BY to a new table.</summary>
    public Table AddKey(Table table, PartitionBy by)
    {
        PartitionStrategy strategy = by.Strategy.ToUpperInvariant() switch
        {
            "HASH" => PartitionStrategy.Hash,
            "LIST" => PartitionStrategy.List,
            "RANGE" => PartitionStrategy.Range,
            _ => throw new SqlException(SqlState.InvalidParameterValue, $"unrecognized partitioning strategy \"{by.Strategy}\""),
        };
        SizeLimits.CheckIndexColumns(by.Keys.Count);
        if (strategy == PartitionStrategy.List && by.Keys.Count > 1)
            throw Invalid("cannot use \"list\" partition strategy with more than one column");
        TableIndex key =
            new() { Id = table.NextPartId, Name = TableIndex.PartitionKeyName, Columns = [.. by.Keys.Select(item => ToKey(table, item))] };
        if (table.Columns.Any(column => column.Generated is not null && key.DependsOn(column)))
            throw Invalid("cannot use generated column in partition key");
        table = table with { Strategy = strategy, Indexes = [.. table.Indexes, key], NextPartId = key.Id + 1 };
        IndexLayout layout = table.Storage.LayoutOf(key);
        if (Array.Exists(layout.Expressions, static each => each is { UsesRowType: true }))
            throw SqlException.NotSupported("A partition key on a whole row or on a table's row type", by.Position);
        if (layout.DependsOnSession)
            throw Invalid("functions in partition key expression must be marked IMMUTABLE");
        if (Array.Find(layout.Columns, static column => column.Type.IsPseudo) is { Type: { } pseudo })
            throw new SqlException(SqlState.InvalidTableDefinition, $"partition key column has pseudo-type {pseudo}");
        IndexBuilder.Verify(table, key);

        // Unlike an index, the partitions could not be rebuilt after a new version of ICU has changed the order.
        if (Array.Exists(layout.Columns, static column => IndexCollations.NeedsIcu(column.Type)))
            throw SqlException.NotSupported("An ICU collation in a partition key", by.Position);
        foreach (KeyColumn column in strategy == PartitionStrategy.Hash ? layout.Columns : [])
            PartitionHash.For(column.Type);
        IndexBuilder builder = new(context);
        return PartitionSteps.With(table, key, IndexBuilder.WithCorrections(builder.WithSettings(table, key)));
    }

    private IndexColumn ToKey(Table table, IndexItem item)
    {
        if (item.OperatorClass is not null || item.Collation is { Name: not ("C" or "POSIX" or "default") })
            throw SqlException.NotSupported("An operator class or a collation in a partition key", item.Position);
        uint collation = item.Collation is null ? 0
            : CollationBinder.Collate(context.CreatePlan(), SqlTypes.Text, item.Collation).Collation?.Oid ?? 0;
        if (item.Value is ColumnReference column)
        {
            Column found = table.Columns.ElementAtOrDefault(table.FindColumn(column.Name))
                ?? throw new SqlException(SqlState.UndefinedColumn, $"column \"{column.Name}\" named in partition key does not exist");
            if (item.Collation is not null)
                CollationBinder.Collate(context.CreatePlan(), found.Type, item.Collation);
            return new IndexColumn { ColumnId = found.Id, Collation = collation == found.Type.Collation?.Oid ? 0 : collation };
        }

        string text = context.Write(item.Value, table.Columns);
        _ = RowExpression.Bind(table, text, isCondition: false);
        return table.Columns.Any(each => ExpressionColumns.Mentions(text, each.Name))
            ? new IndexColumn { Expression = text, Collation = collation }
            : throw Invalid("cannot use constant expression as partition key");
    }

    private static SqlException Invalid(string message) => new(SqlState.InvalidObjectDefinition, message);

    /// <summary>Evaluates the bound of a new partition, and checks it against those of the others.</summary>
    public BoundDatum[] BuildBound(PartitionMap map, PartitionValues written, string name)
    {
        BoundValue[] bound = Evaluate(map, written);
        if (written.Strategy == "range" && map.Compare(bound, bound.AsSpan(map.Types.Length)) >= 0)
        {
            string[] values = [.. bound.Select((each, i) => PartitionText.Write(each, map.TypeOfBound(i), context.Evaluation))];
            throw new SqlException(SqlState.InvalidObjectDefinition, $"empty range bound specified for partition \"{name}\"",
                written.Position)
            {
                Detail = $"Specified lower bound ({string.Join(", ", values[..map.Types.Length])}) is greater than or equal to upper bound "
                    + $"({string.Join(", ", values[map.Types.Length..])}).",
            };
        }

        if (written.Strategy == "hash")
            CheckHash(map, PartitionMap.HashOf(bound));
        if (map.FindOverlap(bound) is { } other)
        {
            string fault = bound.Length == 0 ? "conflicts with existing default" : "would overlap";
            throw Invalid($"partition \"{name}\" {fault} partition \"{other.Name}\"");
        }

        return [.. bound.Select((each, i) =>
            new BoundDatum(each.Infinity, each.Value.IsNull ? null : Encode(each.Value, map.TypeOfBound(i))))];

        static byte[] Encode(SqlValue value, SqlType type)
        {
            ArrayBufferWriter<byte> bytes = new();
            StoredValue.Write(bytes, type, value);
            return bytes.WrittenSpan.ToArray();
        }
    }

    private static void CheckHash(PartitionMap map, (long Modulus, long Remainder) own)
    {
        if (own.Modulus is <= 0 or > int.MaxValue)
            throw new SqlException(SqlState.InvalidTableDefinition,
                "modulus for hash partition must be an integer value greater than zero");
        if (own.Remainder >= own.Modulus)
            throw new SqlException(SqlState.InvalidTableDefinition, "remainder for hash partition must be less than modulus");
        if (map.Bounds.Select(PartitionMap.HashOf)
            .Any(each => Math.Max(each.Modulus, own.Modulus) % Math.Min(each.Modulus, own.Modulus) != 0))
            throw Invalid("every hash partition modulus must be a factor of the next larger modulus");
    }

    private BoundValue[] Evaluate(PartitionMap map, PartitionValues written)
    {
        string strategy = map.Parent.Strategy switch { PartitionStrategy.Hash => "hash", PartitionStrategy.List => "list", _ => "range" };
        if (written.Strategy != strategy && (written.Strategy != "default" || strategy == "hash"))
        {
            throw new SqlException(SqlState.InvalidTableDefinition, written.Strategy == "default"
                ? "a hash-partitioned table may not have a default partition"
                : $"invalid bound specification for a {strategy} partition", written.Position);
        }

        if (written.Strategy == "range")
            return [.. EvaluateRange(map, written.Values, "FROM"), .. EvaluateRange(map, written.Upper, "TO")];
        IEnumerable<BoundValue> values = written.Values.Select((each, i) => new BoundValue(0, Evaluate(map, each, i)));
        return strategy == "hash" ? [.. values]
            : [.. values.DistinctBy(static SqlValue[] (each) => [each.Value], new RowComparer(map.Types))];
    }

    private BoundValue[] EvaluateRange(PartitionMap map, IReadOnlyList<Expression> written, string clause)
    {
        if (written.Count != map.Types.Length)
            throw new SqlException(SqlState.InvalidTableDefinition, $"{clause} must specify exactly one value per partitioning column");
        BoundValue[] bound = [.. written.Select((each, i) => each is ColumnReference { Parts: ["minvalue" or "maxvalue"] } word
            ? new BoundValue(word.Name == "minvalue" ? -1 : 1, SqlValue.Null)
            : Evaluate(map, each, i) is { IsNull: false } value
                ? new BoundValue(0, value) : throw Invalid("cannot specify NULL in range bound"))];
        foreach ((BoundValue left, BoundValue right) in bound.Zip(bound.Skip(1)))
        {
            string word = left.Infinity < 0 ? "MINVALUE" : "MAXVALUE";
            if (left.Infinity != 0 && right.Infinity != left.Infinity)
                throw new SqlException(SqlState.DatatypeMismatch, $"every bound following {word} must also be {word}");
        }

        return bound;
    }

    private SqlValue Evaluate(PartitionMap map, Expression written, int position)
    {
        context.Cancellation.ThrowIfCancellationRequested();
        if (written is ColumnReference)
            throw new SqlException(SqlState.FeatureNotSupported, "cannot use column reference in partition bound expression",
                written.Position);
        Column? column = map.Parent.Strategy == PartitionStrategy.Hash ? null
            : map.Parent.Columns.FirstOrDefault(each =>
                each.Id == map.Parent.GetPartitionKey().Columns[position % map.Types.Length].ColumnId);
        SqlType type = column?.DeclaredType ?? map.TypeOfBound(position);
        if (map.Parent.Strategy != PartitionStrategy.Hash
            && map.Parent.GetPartitionKey().Columns[position % map.Types.Length].Expression is { } text)
            type = RowExpression.Bind(map.Parent, text, isCondition: false).DeclaredType;
        PlanContext plan = context.CreatePlan();
        Scope scope = new(outer: null) { Calls = CallOrder.Plain };
        BoundExpression value = plan.Types.Convert(
            plan.Expressions.Bind(written, scope), type, column?.Modifier ?? TypeModifier.None, CastContext.Assignment, written.Position)
            ?? throw new SqlException(SqlState.DatatypeMismatch, $"specified value cannot be cast to type {type}", written.Position);
        DdlContext.RequireNoParameters(plan);
        return scope.Subqueries.Count == 0 ? value.Evaluate(new SqlValue[plan.Layout.Count], context.CreateRun(plan))
            : throw SqlException.NotSupported("A subquery or a function that runs statements in a partition bound", written.Position);
    }
}
