using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Runs ALTER SCHEMA … RENAME, and CREATE SCHEMA with embedded statements.</summary>
internal sealed class SchemaDefinitions(DdlContext context)
{
    public void Rename(string old, string name)
    {
        Authorization.CheckDatabase(context.Evaluation, Privileges.Create);
        if (context.Catalog.Objects.FindSchema(name) is not null)
            throw new SqlException(SqlState.DuplicateSchema, $"schema \"{name}\" already exists");
        if (name.StartsWith("pg_", StringComparison.Ordinal) || SchemaNames.IsTemporary(old) || !context.Catalog.HasSchema(old))
            throw new SqlException(SqlState.ReservedName, "the names of system schemas are reserved");
        foreach (Table table in context.Catalog.Tables.Where(each => each.Schema == old || each.Statistics.Any(one => one.Schema == old)))
        {
            context.Change.Replace(table, table with
            {
                Schema = table.Schema == old ? name : table.Schema,
                Statistics = [.. table.Statistics.Select(each => each.Schema == old ? each with { Schema = name } : each)],
            });
        }

        foreach (View view in context.Catalog.ViewsIn(old))
            context.Change.Put(view with { Schema = name });
        foreach (SchemaObject defined in context.Catalog.Defined.All.Where(each => each.Schema == old))
            context.Change.Put(defined with { Schema = name });
        foreach (Sequence sequence in context.Catalog.SequencesIn(old))
            context.Change.Put(sequence with { Schema = name });
        context.Change.RenameSchema(old, name);
    }

    public async ValueTask CreateAsync(CreateSchema create)
    {
        await new DdlRunner(context).RunAsync(create with { Elements = [] }).ConfigureAwait(false);
        Role owner = context.Evaluation.Server!.GetRole(create.Owner ?? "current_user");
        foreach (Statement element in create.Elements.GroupBy(RankOf).OrderBy(static kind => kind.Key).SelectMany(static kind => kind))
        {
            DdlContext next = await context.ReloadAsync().ConfigureAwait(false);
            EvaluationContext inside =
                next.Evaluation.As(owner) with { SearchPath = [create.Name ?? owner.Name, .. next.Evaluation.SearchPath] };
            await new DdlRunner(new DdlContext(next.Store, next.Catalog, inside, next.Cancellation)).RunAsync(element)
                .ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Orders the embedded statements by kind, so that each may refer to objects of an earlier kind regardless of the written order.
    /// </summary>
    private static int RankOf(Statement element) => element switch
    {
        _ when TemporaryNames.FindName(element) is not null =>
            throw new SqlException(SqlState.InvalidTableDefinition, "cannot create temporary relation in non-temporary schema"),
        CreateSequence => 0,
        CreateTable => 1,
        CreateView or CreateIndex => 2,
        CreateTrigger => 3,
        Grant => 4,
        _ => throw new SqlException(SqlState.SyntaxError, "this statement cannot be part of CREATE SCHEMA", element.Position),
    };
}
