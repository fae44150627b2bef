using ShardForge.Metadata;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Builds the index definitions for CREATE INDEX and for PRIMARY KEY and UNIQUE constraints.</summary>
internal sealed class IndexBuilder(DdlContext context)
{
    public async ValueTask CreateAsync(CreateIndex create)
    {
        Table table = context.CreatePlan().GetTable(create.Table);
        RejectUnsupported(create);
        SizeLimits.CheckIndexColumns(create.Items.Count + create.Include.Count);
        if (create.Name is { } given && context.Catalog.IsTaken(table.Schema, given))
        {
            context.Skip(new SqlException(SqlState.DuplicateTable, $"relation \"{given}\" already exists"), create.IfNotExists);
            return;
        }

        TableIndex index = Define(table, create, await context.Locks.TakeIndexIdAsync(table).ConfigureAwait(false));
        if (FindHidden(table, index) is { } hidden && await context.Locks.TryTakeIndexAsync(table, hidden.Id).ConfigureAwait(false))
        {
            // An equal hidden index already exists for a foreign key, so it only gets the name.
            TableIndex named = hidden with { Name = index.Name, Options = index.Options };
            context.Change.Replace(table, table with
            {
                Indexes = [.. table.Indexes.Select(each => each == hidden ? named : each)],
            });
            context.Change.Finish();
            return;
        }

        await new TableChange(context)
            .RebuildAsync(table, table with { Indexes = [.. table.Indexes, index], NextPartId = index.Id + 1 })
            .ConfigureAwait(false);
        context.Change.Finish();
    }

    /// <summary>Builds the index of an exclusion constraint.</summary>
    public TableIndex Build(Table table, ExclusionConstraint exclusion, int id)
    {
        RejectUnsupported(exclusion.Index);
        SizeLimits.CheckIndexColumns(exclusion.Index.Items.Count + exclusion.Index.Include.Count);
        return Define(table, exclusion.Index with { Name = exclusion.Name }, id) with
        {
            IsConstraint = true,
            Timing = exclusion.IsInitiallyDeferred ? ConstraintTiming.Deferred
                : exclusion.IsDeferrable ? ConstraintTiming.Deferrable : ConstraintTiming.Immediate,
        };
    }

    private TableIndex Define(Table table, CreateIndex create, int id)
    {
        TableIndex index = new()
        {
            Id = id,
            Name = "",
            IsUnique = create.IsUnique,
            IsHash = create.Method == "hash",
            IsNullsNotDistinct = create.IsNullsNotDistinct,
            Columns = [.. create.Items.Select(item => ToCollatedColumn(table, item))],
            Included = [.. create.Include.Select(name => Find(table, name, position: 0))],
            Condition = create.Where is null ? null : context.Write(create.Where, table.Columns),
            Options = StorageOptions.Read(create.Options, create.Method),
        };
        if (IndexMethods.IsOther(create.Method) || create.Operators.Count > 0)
            index = IndexMethods.Complete(context, table, index, create);
        index = StorageOptions.Place(table, index with
        {
            Name = create.Name ?? context.ChooseName(table.Schema,
                [table.Name, .. index.ColumnNamesIn(table), index.IsExclusion ? "excl" : "idx"],
                    table.Indexes.Select(static each => each.Name)),
        });
        IndexLayout layout = table.Storage.LayoutOf(index);
        if (layout.Expressions.Append(layout.Condition).Any(static each => each is { UsesRowType: true }))
            throw SqlException.NotSupported("An index on a whole row or on a table's row type", create.Position);
        Verify(table, index);
        if (layout.DependsOnSession)
            throw RowExpression.NotImmutable(isCondition: layout.Condition is { DependsOnSession: true });
        return WithSettings(table, WithCorrections(WithDigests(index)));
    }

    /// <summary>Lets a hash index take long values. Its entries have to be computed afterwards.</summary>
    public static TableIndex WithDigests(TableIndex index) =>
        index.IsHash ? index with { Marks = index.Marks | IndexMarks.Digests } : index;

    /// <summary>Gives an index the present results. Its entries have to be computed afterwards.</summary>
    public static TableIndex WithCorrections(TableIndex index) =>
        index.IsComputed && !index.Marks.HasFlag(IndexMarks.Corrected) ? index with { Marks = index.Marks | IndexMarks.Corrected } : index;

    /// <summary>Records those of the session's settings that an index depends on. Its entries have to be computed afterwards.</summary>
    public TableIndex WithSettings(Table table, TableIndex index)
    {
        SettingDependence dependence = table.Storage.LayoutOf(index).Dependence & ~SettingDependence.Session;
        return index with { Settings = dependence == SettingDependence.None ? null : IndexSettings.Of(dependence, context.Evaluation) };
    }

    /// <summary>
    /// Builds the index of a PRIMARY KEY or UNIQUE constraint, without its placement. Only the names and columns of
    /// <paramref name="table"/> are used.
    /// </summary>
    public TableIndex Build(Table table, KeyConstraint key, int id)
    {
        if (key.Columns.CountBy(static name => name).FirstOrDefault(static name => name.Value > 1).Key is { } twice)
        {
            throw new SqlException(SqlState.DuplicateColumn,
                $"column \"{twice}\" appears twice in {(key.IsPrimary ? "primary key" : "unique")} constraint", key.Position);
        }

        SizeLimits.CheckIndexColumns(key.Columns.Count + key.Include.Count);
        ConstraintTiming timing = key.IsInitiallyDeferred ? ConstraintTiming.Deferred
            : key.IsDeferrable ? ConstraintTiming.Deferrable : ConstraintTiming.Immediate;
        string[] parts = key.IsPrimary ? [table.Name, "pkey"] : [table.Name, .. key.Columns, .. key.Include, "key"];
        return new TableIndex
        {
            Id = key is { IsPrimary: true, IsDeferrable: false } ? TableIndex.PrimaryId : id,
            Marks = key is { IsPrimary: true, IsDeferrable: true } ? IndexMarks.DeferrablePrimary : IndexMarks.None,
            Name = key.Name ?? context.ChooseName(table.Schema, parts, ForeignKeyBuilder.NamesOf(table)),
            IsUnique = timing == ConstraintTiming.Immediate,
            Timing = timing,
            IsConstraint = true,
            IsNullsNotDistinct = key.IsNullsNotDistinct,
            Columns = [.. key.Columns.Select(name => new IndexColumn { ColumnId = Find(table, name, key.Position, " named in key") })],
            Included = [.. key.Include.Select(name => Find(table, name, key.Position, " named in key"))],
            Options = StorageOptions.Read(key.Options),
        };
    }

    /// <summary>Binds the index's expressions and checks its key types, so that errors appear now and not with the first row.</summary>
    public static void Verify(Table table, TableIndex index)
    {
        if (index.Method is not null)
        {
            IndexMethods.Verify(table, table.Storage.LayoutOf(index));
            return;
        }

        foreach ((KeyColumn column, IndexColumn defined) in table.Storage.KeyColumnsOf(index).Zip(index.Columns))
        {
            if (column.Type.Collation == Collation.Indeterminate)
                throw new SqlException(SqlState.IndeterminateCollation, "could not determine which collation to use for index expression");
            if (column.Type.Collation?.IsDeterministic == false
                && defined.OperatorClass?.EndsWith("_pattern_ops", StringComparison.Ordinal) == true)
                throw SqlException.NotSupported($"A nondeterministic collation with operator class \"{defined.OperatorClass}\"");
            if (!column.Type.Format.HasOrder)
            {
                throw new SqlException(SqlState.UndefinedObject,
                    $"data type {column.Type} has no default operator class for access method \"{(index.IsHash ? "hash" : "btree")}\"");
            }

            KeyEncoding.RequireKeyType(column.Type);
        }
    }

    /// <summary>Returns a key column. It becomes an expression if its collation has another order than the table's column.</summary>
    private IndexColumn ToCollatedColumn(Table table, IndexItem item)
    {
        (Expression value, ObjectName? collation) = item is { Value: CollateExpression inner, Collation: null }
            ? (inner.Operand, inner.Collation) : (item.Value, item.Collation);
        if (collation is not null && value is ColumnReference name && table.FindColumn(name.Name) is >= 0 and int ordinal)
        {
            SqlType own = table.Columns[ordinal].Type;
            Collation? wanted = CollationBinder.Collate(context.CreatePlan(), own, collation).Collation;
            if (wanted == own.Collation || (Collation.HaveSameOrder(wanted, own.Collation) && wanted?.IsUserDefined != true))
                return ToColumn(table,
                    item with { Value = value }) with
                { Collation = wanted == own.Collation ? 0 : (wanted ?? Collation.Default).Oid };
        }

        return ToColumn(table, item with { Value = collation is null ? value : new CollateExpression(item.Position, value, collation) });
    }

    private IndexColumn ToColumn(Table table, IndexItem item) => new(
        item.Value is ColumnReference column ? Find(table, column.Name, item.Position) : 0, item.IsDescending,
        item.IsNullsFirst ?? item.IsDescending)
    {
        Expression = item.Value is ColumnReference ? null : context.Write(item.Value, table.Columns),
        OperatorClass = item.OperatorClass?.Name is { } name && name.EndsWith("_pattern_ops", StringComparison.Ordinal) ? name : null,
    };

    private static int Find(Table table, string name, int position, string where = "") => table.FindColumn(name) is >= 0 and int ordinal
        ? table.Columns[ordinal].Id
        : throw new SqlException(SqlState.UndefinedColumn, $"column \"{name}\"{where} does not exist", position);

    private static TableIndex? FindHidden(Table table, TableIndex index) =>
        index is not { IsUnique: false, Condition: null, Included: [], IsHash: false, Method: null } ? null
            : table.Indexes.FirstOrDefault(each =>
            each is { IsHidden: true, IsPrimary: false, IsPartitionKey: false, Included: [], IsHash: false }
                && each.PlacedBy.SequenceEqual(index.PlacedBy) && !(each.Marks ^ index.Marks).HasFlag(IndexMarks.BesideParent)
                && each.Columns.SequenceEqual(index.Columns));

    private void RejectUnsupported(CreateIndex create)
    {
        if (OperatorClasses.IsOfVectors(create.Method) && context.Catalog.Extensions.Find(VectorExtension.Name) is null)
            throw new SqlException(SqlState.UndefinedObject, $"access method \"{create.Method}\" does not exist");
        if (IndexMethods.IsOther(create.Method))
            IndexMethods.RejectUnsupported(create);
        else if (create.Method is not (null or "btree" or "hash"))
            throw new SqlException(SqlState.UndefinedObject, $"access method \"{create.Method}\" does not exist");
        string? missing = create switch
        {
            { Method: not "hash" } => null,
            { IsUnique: true } => "unique indexes",
            { Include.Count: > 0 } => "included columns",
            { Items.Count: > 1 } => "multicolumn indexes",
            { Items: [{ IsDescending: true }] } => "ASC/DESC options",
            { Items: [{ IsNullsFirst: not null }] } => "NULLS FIRST/LAST options",
            _ => null,
        };
        if (missing is not null)
            throw new SqlException(SqlState.FeatureNotSupported, $"access method \"hash\" does not support {missing}");
        foreach (IndexItem item in create.Items)
        {
            if (item.ClassOptions.Count > 0 && !IndexMethods.IsOther(create.Method))
                throw new SqlException(SqlState.InvalidParameterValue, $"operator class {item.OperatorClass} has no options");
            if (item.OperatorClass is { Name: "gin_trgm_ops" or "gist_trgm_ops" or "jsonb_path_ops" } other
                && !IndexMethods.IsOther(create.Method))
                throw OperatorClasses.Missing(create.Method ?? "btree", other.ToString());
            if (!IndexMethods.IsOther(create.Method)
                && OperatorClasses.All.Any(each => each.Method == OperatorClasses.Hnsw && each.Name == item.OperatorClass?.Name))
                throw OperatorClasses.Missing(create.Method ?? "btree", item.OperatorClass!.ToString());
            if (item.OperatorClass is { } operators && !operators.Name.EndsWith("_ops", StringComparison.Ordinal))
                throw SqlException.NotSupported($"Operator class {operators}", item.Position);
        }
    }
}
