using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Runs CREATE TABLE … AS and SELECT … INTO, as a CREATE TABLE with the query's columns followed by an INSERT.</summary>
internal static class TableFromQuery
{
    /// <summary>Rewrites SELECT … INTO as CREATE TABLE … AS, and returns other statements unchanged.</summary>
    public static Statement Rewrite(Statement statement) => statement is Query { Body: SelectBody { Into: { } into } body } query
        ? new CreateTableAs(query.Position, into.Name, into.Persistence, IfNotExists: false,
            query with { Body = body with { Into = null } })
        : statement;

    /// <returns>The INSERT that fills the table, or null if the table already existed or WITH NO DATA was given.</returns>
    public static Insert? Create(DdlContext context, CreateTableAs create, PlanContext plan)
    {
        if (create.Source is not Query source)
            throw SqlException.NotSupported("CREATE TABLE AS of a statement that is not a query", create.Position);
        string schema = context.SchemaOf(create.Name);
        if (context.Catalog.IsTaken(schema, create.Name.Name))
        {
            context.Skip(new SqlException(SqlState.DuplicateTable, $"relation \"{create.Name.Name}\" already exists"), create.IfNotExists);
            return null;
        }

        QueryPlan query = plan.Queries.Plan(source, outer: null);
        if (create.Columns.Count > query.Columns.Count)
            throw new SqlException(SqlState.SyntaxError, "too many column names were specified", create.Position);
        SizeLimits.CheckColumns(query.Columns.Count);
        List<Column> columns = [];
        foreach (OutputColumn column in query.Columns)
        {
            string name = columns.Count < create.Columns.Count ? create.Columns[columns.Count] : column.Name;
            if (columns.Exists(other => other.Name == name))
                throw new SqlException(SqlState.DuplicateColumn, $"column \"{name}\" specified more than once");
            Authorization.CheckType(context.Evaluation, column.Value.DeclaredType);
            columns.Add(new Column
            {
                Id = TableIndex.PrimaryId + 1 + columns.Count,
                Name = name,
                Type = column.Value.Type == SqlTypes.Unknown ? SqlTypes.Text : column.Value.DeclaredType,
                Modifier = column.Value.Modifier,
            });
        }

        int hiddenId = TableIndex.PrimaryId + 1 + columns.Count;
        (Column hidden, TableIndex key) = Table.CreateHiddenKey(hiddenId);
        Table table = new()
        {
            Id = context.Change.TakeId(),
            Schema = schema,
            Name = create.Name.Name,
            Columns = [.. columns, hidden],
            Indexes = [key],
            NextPartId = hiddenId + 1,
            IsUnlogged = create.Persistence == TablePersistence.Unlogged,
        };
        OptionItem[] options = [.. create.Options.Where(static option => option.Name != StorageOptions.PlacedBy)];
        context.Change.Replace(null, Colocation.Place(context, table, options));
        context.Change.Finish();
        return create.WithData
            ? new Insert(create.Position, new NamedTable(create.Position, new ObjectName(create.Position, schema, create.Name.Name)), [],
                source)
            : null;
    }
}
