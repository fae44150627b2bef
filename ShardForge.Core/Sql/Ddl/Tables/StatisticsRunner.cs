using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>
/// Runs CREATE, ALTER and DROP STATISTICS. The definitions are stored with their tables, and belong to the tables' owners. The planner
/// does not use them.
/// </summary>
internal sealed class StatisticsRunner(DdlContext context)
{
    private const int KeysMax = 8;

    /// <returns>The command tag for the client.</returns>
    public async ValueTask<string> RunAsync(StatisticsStatement statement)
    {
        if (statement is CreateStatistics create)
            Create(create);
        else if (statement is AlterStatistics alter && Find(alter.Name, alter.IfExists) is var (table, old))
            Replace(context, table, old, Change(table, old, alter.Change));
        foreach (ObjectName name in (statement as DropStatistics)?.Names ?? [])
        {
            if (Find(name, ((DropStatistics)statement).IfExists) is var (owner, dropped))
                Replace(context, owner, dropped, replacement: null);
        }

        context.Change.Finish();
        return statement switch
        {
            CreateStatistics => "CREATE STATISTICS",
            DropStatistics => "DROP STATISTICS",
            _ => statement is AlterStatistics { Change.Name: "comment" } ? "COMMENT" : "ALTER STATISTICS",
        };
    }

    /// <summary>Replaces or drops a definition, unless its table has been dropped.</summary>
    public static void Replace(DdlContext context, Table table, ExtendedStatistics old, ExtendedStatistics? replacement)
    {
        if (context.Change.ChangedTables.GetValueOrDefault(table.Id, table) is not { } current)
            return;
        context.Change.Replace(current, current with
        {
            Statistics = [.. current.Statistics.Select(each => each.Id == old.Id ? replacement : each).OfType<ExtendedStatistics>()],
        });
    }

    /// <summary>Returns a definition under the name that PostgreSQL generates for it.</summary>
    public static ExtendedStatistics WithDefaultName(DdlContext context, Table table, ExtendedStatistics statistics)
    {
        IEnumerable<string> keys = statistics.Columns.Select(id => table.Columns[table.IndexOfColumn(id)].Name)
            .Concat(statistics.Expressions.Select(static _ => "expr"));
        IEnumerable<string> taken = context.Catalog.GetStatistics().Select(static each => each.Statistics).Concat(table.Statistics)
            .Where(each => each.Schema == table.Schema).Select(static each => each.Name);
        return statistics with { Schema = table.Schema, Name = context.ChooseName(table.Schema, [table.Name, .. keys, "stat"], taken) };
    }

    private void Create(CreateStatistics create)
    {
        context.Finder.GetOwn(ObjectKind.Table, create.Table);
        Table table = context.CreatePlan().GetTable(create.Table);
        if (create.Keys.Count > KeysMax)
            throw new SqlException(SqlState.TooManyColumns, $"cannot have more than {KeysMax} columns in statistics");
        int[] columns = [.. create.Keys.OfType<ColumnReference>().Select(key => table.Columns[AlterRunner.Find(table, key.Name, 0)].Id)];
        string[] expressions = [.. create.Keys.Where(static key => key is not ColumnReference).Select(key => Write(table, key))];
        if (create.Keys is [ColumnReference])
            throw new SqlException(SqlState.InvalidObjectDefinition, "extended statistics require at least 2 columns");
        if (columns.Distinct().Count() + expressions.Distinct(StringComparer.Ordinal).Count() < create.Keys.Count)
            throw new SqlException(SqlState.DuplicateColumn, "duplicate column name in statistics definition");
        if (table.Columns.FirstOrDefault(column => columns.Contains(column.Id) && !column.Type.Format.HasOrder) is { } unordered)
            throw SqlException.NotSupported($"A column of type {unordered.Type} in statistics");

        ExtendedStatistics statistics = new(
            context.Change.TakeId(), "", "", ReadKinds(create) + (expressions.Length > 0 ? "e" : ""), columns, expressions);
        statistics = create.Name is not { } name ? WithDefaultName(context, table, statistics)
            : statistics with { Schema = context.SchemaOf(name), Name = name.Name };
        if (TryTakeName(statistics, create.IfNotExists))
            context.Change.Replace(table, table with { Statistics = [.. table.Statistics, statistics] });
    }

    private string Write(Table table, Expression key)
    {
        string text = context.Write(key, table.Columns);
        _ = RowExpression.Bind(table, text, isCondition: false);
        return context.Definitions.Resolve(new(default, "", text, DefinitionSite.BinderOf(text, table.Columns))).Needs.Any()
            ? throw SqlException.NotSupported("A user-defined type or function in an expression of extended statistics", key.Position)
            : text;
    }

    private static string ReadKinds(CreateStatistics create)
    {
        if (create.Keys.Count == 1)
            return create.Kinds.Count == 0 ? "" : throw SqlException.NotSupported("A kind of statistics on a single expression");
        char[] letters = [.. create.Kinds.Select(static kind => kind switch
        {
            "ndistinct" => 'd',
            "dependencies" => 'f',
            "mcv" => 'm',
            _ => throw new SqlException(SqlState.SyntaxError, $"unrecognized statistics kind \"{kind}\""),
        })];
        return letters.Length == 0 ? "dfm" : string.Concat(letters.Distinct().Order());
    }

    private bool TryTakeName(ExtendedStatistics wanted, bool maySkip)
    {
        context.Change.NewNames.Add((wanted.Schema, wanted.Name));
        context.Change.UsedSchemas.Add(wanted.Schema);
        if (!context.Catalog.GetStatistics().Any(each => (each.Statistics.Schema, each.Statistics.Name) == (wanted.Schema, wanted.Name)))
            return true;
        context.Skip(new SqlException(SqlState.DuplicateObject, $"statistics object \"{wanted.Name}\" already exists"), maySkip);
        return false;
    }

    private (Table Table, ExtendedStatistics Statistics)? Find(ObjectName name, bool ifExists)
    {
        foreach (string schema in context.CreatePlan().SchemasOf(name))
        {
            foreach ((Table table, ExtendedStatistics statistics) in context.Catalog.GetStatistics())
            {
                if (statistics.Schema != schema || statistics.Name != name.Name)
                    continue;
                Authorization.CheckOwner(context.Evaluation, NamedObject.Of(context.Catalog.Objects.GetRelation(table.Id)));
                return (table, statistics);
            }
        }

        context.Skip(new SqlException(SqlState.UndefinedObject, $"statistics object \"{name}\" does not exist"), ifExists);
        return null;
    }

    private ExtendedStatistics Change(Table table, ExtendedStatistics old, OptionItem change)
    {
        ExtendedStatistics changed = change.Name switch
        {
            "name" => old with { Name = change.Value! },
            "schema" => old with { Schema = context.SchemaOf(new ObjectName(change.Position, change.Value, old.Name)) },
            "statistics" => old with { Target = SettingAlterations.ReadTarget(change) },
            "comment" => old with { Comment = string.IsNullOrEmpty(change.Value) ? null : change.Value },
            _ => context.Evaluation.Server!.GetRole(change.Value!).Oid == context.Catalog.Security.OwnerOf(Oids.Of(table.Id)) ? old
                : throw SqlException.NotSupported("An owner of extended statistics other than the owner of their table"),
        };
        if (change.Name == "name" || changed.Schema != old.Schema)
            TryTakeName(changed, maySkip: false);
        return changed;
    }
}
