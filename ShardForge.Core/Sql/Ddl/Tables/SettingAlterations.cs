using System.Globalization;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>
/// Runs the DDL that tunes PostgreSQL's storage, statistics and logical replication. It is checked as in PostgreSQL and recorded in the
/// catalog, and changes nothing else.
/// </summary>
internal sealed class SettingAlterations(DdlContext context)
{
    private const int StatisticsTargetMax = 10_000;

    public Table Apply(Table table, AlterAction action) => action switch
    {
        SetReplicaIdentity set => Mark(table, set.Index is null ? null : FindIdentity(table, set.Index), IndexMarks.ReplicaIdentity) with
        {
            ReplicaIdentity = (ReplicaIdentityKind)set.Kind,
        },
        SetClusterIndex set => Mark(table, set.Index is null ? null : FindClusterable(table, set.Index), IndexMarks.Clustered),
        SetIndexReady set => IndexReadiness.With(table, FindIndex(table, set.Index).Equals, set.IsReady),
        SetPersistence set => WithPersistence(table, set.Persistence == TablePersistence.Unlogged),
        SetColumnSetting set => Change(table, set.Column, column => With(column, set.Setting)),
        _ => Change(table, ((SetColumnOption)action).Column, column => WithOptions(column, ((SetColumnOption)action).Options)),
    };

    /// <summary>Runs CLUSTER, which only marks indexes. The rows stay in the order of their primary key.</summary>
    public async ValueTask RunAsync(ClusterTable cluster)
    {
        IEnumerable<Table> tables = cluster.Table is null
            ? context.Catalog.Tables.Where(table => IsClustered(table) && !SchemaNames.IsTemporary(table.Schema)
                && context.Catalog.Security.Owns(context.Evaluation.Server!.User, Oids.Of(table.Id)))
            : context.Catalog.TreeOf(MarkClustered(cluster, cluster.Table));
        foreach (Table table in tables)
            await IndexReadiness.RunAfterCopyAsync(context, table).ConfigureAwait(false);
    }

    private static bool IsClustered(Table table) => table.Indexes.Any(static index => index.Marks.HasFlag(IndexMarks.Clustered));

    private Table MarkClustered(ClusterTable cluster, ObjectName name)
    {
        context.Finder.GetOwn(ObjectKind.Table, name);
        Table table = context.CreatePlan().GetTable(name);
        if (cluster.Index is null && !IsClustered(table))
            throw new SqlException(SqlState.UndefinedObject, $"there is no previously clustered index for table \"{table.Name}\"");
        if (cluster.Index is null || (table.IsPartitioned && FindClusterable(table, cluster.Index) is not null))
            return table;
        context.Change.Replace(table, Apply(table, new SetClusterIndex(cluster.Position, cluster.Index)));
        context.Change.Finish();
        return table;
    }

    // ---- indexes

    private static Table Mark(Table table, TableIndex? chosen, IndexMarks mark) => table with
    {
        Indexes = [.. table.Indexes.Select(index => index with { Marks = index == chosen ? index.Marks | mark : index.Marks & ~mark })],
    };

    private TableIndex FindIndex(Table table, string name) => table.Indexes.FirstOrDefault(index => index.Name == name && !index.IsHidden)
        ?? throw (context.IsTaken(table.Schema, name)
            ? new SqlException(SqlState.WrongObjectType, $"\"{name}\" is not an index for table \"{table.Name}\"")
            : new SqlException(SqlState.UndefinedObject, $"index \"{name}\" for table \"{table.Name}\" does not exist"));

    private TableIndex FindClusterable(Table table, string name) => FindIndex(table, name) switch
    {
        { MethodName: not ("btree" or "gist") } => throw new SqlException(
            SqlState.FeatureNotSupported, $"cannot cluster on index \"{name}\" because access method does not support clustering"),
        { Condition: not null } => throw new SqlException(SqlState.FeatureNotSupported, $"cannot cluster on partial index \"{name}\""),
        var index => index,
    };

    private TableIndex FindIdentity(Table table, string name)
    {
        TableIndex index = FindIndex(table, name);
        if (!index.IsKey)
        {
            string kind = index.IsDeferrable ? "non-immediate" : !index.IsUnique ? "non-unique"
                : index.Condition is null ? "expression" : "partial";
            throw new SqlException(kind == "non-unique" ? SqlState.WrongObjectType : SqlState.FeatureNotSupported,
                $"cannot use {kind} index \"{name}\" as replica identity");
        }

        return table.Columns.FirstOrDefault(column => !column.IsNotNull && index.Columns.Any(key => key.ColumnId == column.Id)) is { } open
            ? throw new SqlException(SqlState.WrongObjectType,
                $"index \"{name}\" cannot be used as replica identity because column \"{open.Name}\" is nullable")
            : index;
    }

    // ---- tables

    private Table WithPersistence(Table table, bool isUnlogged)
    {
        if (SchemaNames.IsTemporary(table.Schema))
        {
            throw new SqlException(
                SqlState.InvalidTableDefinition, $"cannot change logged status of table \"{table.Name}\" because it is temporary");
        }

        if (isUnlogged && context.Catalog.Defined.Publications.Any(each => each.Tables.ContainsKey(table.Id)))
        {
            throw new SqlException(
                SqlState.NotInRequiredState, $"cannot change table \"{table.Name}\" to unlogged because it is part of a publication")
            {
                Detail = "Unlogged relations cannot be replicated.",
            };
        }

        IEnumerable<Reference> others = isUnlogged ? context.Change.GetReferences(table.Id)
            : table.ForeignKeys.Select(key => new Reference(context.Change.GetCurrent(key.ReferencedTable), key));
        if (others.FirstOrDefault(each => each.Table.Id != table.Id && each.Table.IsUnlogged != isUnlogged) is not { } other
            || table.IsUnlogged == isUnlogged)
        {
            if (table.IsUnlogged == isUnlogged)
                return table;
            foreach (Sequence owned in context.Catalog.SequencesOf(table.Id))
            {
                if (context.Change.ChangedSequences.GetValueOrDefault(owned.Id, owned) is { } current)
                    context.Change.Put(current with { IsUnlogged = isUnlogged });
            }

            return IndexReadiness.AfterRewrite(table) with { IsUnlogged = isUnlogged };
        }

        throw new SqlException(SqlState.InvalidTableDefinition, $"could not change table \"{table.Name}\" to {WordOf(isUnlogged)} "
            + $"because it references {WordOf(!isUnlogged)} table \"{other.Table.Name}\"")
        {
            SchemaName = table.Schema,
            TableName = table.Name,
            ConstraintName = other.Key.Name,
        };

        static string WordOf(bool isUnlogged) => isUnlogged ? "unlogged" : "logged";
    }

    // ---- columns

    private static Table Change(Table table, string name, Func<Column, Column> change)
    {
        int ordinal = AlterRunner.Find(table, name, position: 0);
        return table with { Columns = [.. table.Columns.Select((column, i) => i == ordinal ? change(column) : column)] };
    }

    /// <summary>Applies STATISTICS, STORAGE or COMPRESSION.</summary>
    public static Column With(Column column, OptionItem setting)
    {
        if (setting.Name == "statistics")
            return column with { Settings = column.Settings with { StatisticsTarget = ReadTarget(setting) } };
        string? letter = (setting.Name, setting.Value) switch
        {
            (_, "default") => null,
            ("storage", "extended") => "x",
            ("storage", "plain" or "main" or "external") or ("compression", "pglz" or "lz4") => setting.Value[..1],
            _ => throw new SqlException(SqlState.InvalidParameterValue,
                $"invalid {(setting.Name == "storage" ? "storage type" : "compression method")} \"{setting.Value}\""),
        };
        if (column.Type.Length >= 0 && setting.Value is not ("default" or "plain"))
        {
            string fault = setting.Name == "storage" ? "can only have storage PLAIN" : "does not support compression";
            throw new SqlException(SqlState.FeatureNotSupported, $"column data type {column.Type} {fault}");
        }

        return column with
        {
            Settings = setting.Name == "storage"
                ? column.Settings with { Storage = letter } : column.Settings with { Compression = letter },
        };
    }

    public static TableIndex With(TableIndex index, SetIndexStatistics set)
    {
        if (!int.TryParse(set.Number, CultureInfo.InvariantCulture, out int number) || number < 1 || number > index.Columns.Count)
            throw new SqlException(SqlState.UndefinedColumn, $"column number {set.Number} of relation \"{index.Name}\" does not exist");
        if (index.Columns[number - 1].Expression is null)
            throw SqlException.NotSupported("A statistics target for an index column that is not an expression", set.Position);
        int[] targets = [.. index.Columns.Select((_, i) => index.StatisticsTargets.Skip(i).FirstOrDefault(-1))];
        targets[number - 1] = ReadTarget(set.Setting);
        return index with { StatisticsTargets = targets };
    }

    public static int ReadTarget(OptionItem setting) => setting.Value == "default" ? -1
        : !int.TryParse(setting.Value, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out int target)
            ? throw new SqlException(SqlState.SyntaxError, $"syntax error at or near \"{setting.Value}\"", setting.Position)
        : target < -1 ? throw new SqlException(SqlState.InvalidParameterValue, $"statistics target {target} is too low")
        : Math.Min(target, StatisticsTargetMax);

    private static Column WithOptions(Column column, IReadOnlyList<OptionItem> options)
    {
        List<string> kept = [.. column.Settings.Options];
        foreach (OptionItem option in options)
        {
            kept.RemoveAll(old => old.Split('=')[0] == option.Name);
            if (option.Value is null)
                continue;
            if (option.Name is not ("n_distinct" or "n_distinct_inherited"))
                throw new SqlException(SqlState.InvalidParameterValue, $"unrecognized parameter \"{option.Name}\"");
            kept.Add(double.TryParse(option.Value, CultureInfo.InvariantCulture, out double count) && count >= -1
                ? $"{option.Name}={option.Value}"
                : throw new SqlException(SqlState.InvalidParameterValue,
                    $"value {option.Value} out of bounds for option \"{option.Name}\""));
        }

        return column with { Settings = column.Settings with { Options = kept } };
    }
}
