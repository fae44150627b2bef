using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Runs CREATE VIEW and ALTER VIEW.</summary>
internal sealed class ViewBuilder(DdlContext context)
{
    public void Create(CreateView create)
    {
        string name = Identifiers.Quote(create.Name.Name);
        string columns = string.Join(", ", create.Columns.Select(Identifiers.Quote));
        string text = create.IsRecursive
            ? $"WITH RECURSIVE {name}({columns}) AS ({create.QueryText}) SELECT {columns} FROM {name}" : create.QueryText;
        View view = Build(create.Name, create.Columns, text);
        view = WithOptions(view, create.CheckOption is { } check
            ? [.. create.Options, new OptionItem(0, "check_option", check)] : create.Options, missing: "true");
        View? old = context.Catalog.TryGetView(view.Schema, view.Name, out View? found) ? found : null;
        if (context.Catalog.IsTaken(view.Schema, view.Name))
        {
            if (!create.IsReplaced)
                throw new SqlException(SqlState.DuplicateTable, $"relation \"{view.Name}\" already exists");
            context.Finder.GetOwn(ObjectKind.View, create.Name with { Schema = view.Schema });
            RequireSameColumns(old!, view);
            view = view with { Columns = [.. old!.Columns, .. view.Columns.Skip(old.Columns.Count)] };
        }

        bool isSame = old is not null && StoredSpelling.IsSameQuery(old, view.Text, context.Change.NestsArrays);
        view = view with { Id = old?.Id ?? context.Change.TakeId(), Revision = (old?.Revision ?? 0) + (isSame ? 0 : 1) };
        context.Change.Put(view);
        context.Change.Finish();
    }

    /// <summary>Builds a view definition without an id. A view that reads a temporary object is itself temporary.</summary>
    public View Build(ObjectName name, IReadOnlyList<string> names, string text)
    {
        PlanContext plan = CreatePlan();
        UsedNames bound = plan.Names = new UsedNames();
        QueryPlan query = plan.Queries.Plan((Query)SqlParser.Parse(text)[0].Statement, outer: null);
        foreach (string schema in plan.Relations.Select(static used => used.Schema)
            .Concat(plan.Objects.Where(static used => used.LiteralType is null || used.LiteralType.Format is ObjectNameFormat)
                .Select(static used => used.Schema)))
            Authorization.CheckSchema(context.Evaluation, schema, Privileges.Usage);
        foreach (OutputColumn column in query.Columns)
            Authorization.CheckType(context.Evaluation, column.Value.DeclaredType);
        if (plan.Parameters.Types.Count > 0)
            throw new SqlException(SqlState.UndefinedParameter, "there is no parameter $1", name.Position);
        if (plan.ModifyingCtes.Count > 0)
            throw new SqlException(SqlState.FeatureNotSupported, "views must not contain data-modifying statements in WITH");
        if (plan.Relations.Exists(static used => SchemaNames.IsTemporary(used.Schema)))
            name = TemporaryNames.InTemporarySchema(name, context.Evaluation.TemporarySchema!);
        return new View
        {
            Id = 0,
            Revision = 1,
            Schema = context.SchemaOf(name),
            Name = name.Name,
            Text = context.Use(text, plan),
            Columns = BuildColumns(query, names),
            Sources = [.. plan.Relations.Select(static relation => relation.Id).Distinct()],
            Reads = FindReads(plan, bound),
        };
    }

    // Privileges on the underlying relations are checked each time the view is read, not now.
    private PlanContext CreatePlan() =>
        context.CreatePlan().CreateInner(context.Evaluation.As(Role.Administrator) with { OnlyDescribes = true });

    /// <summary>Lists the columns of each relation and row type in the query, and marks those that the view uses.</summary>
    private ViewSource[] FindReads(PlanContext plan, UsedNames names)
    {
        ILookup<long, (int Id, ScopeColumn Column)> columns = plan.Relations.Select(static used => new UsedRowType(used.Id, used.Columns))
            .Concat(plan.RowTypes).SelectMany(static used => used.Columns, static (used, column) => (used.Id, column))
            .ToLookup(static each => each.Id, static each => each.column);
        ILookup<long, string> fields = names.Fields.Where(static field => CatalogTypes.SourceOf(field.Row.Oid) >= Oids.FirstUserOid)
            .ToLookup(static field => Oids.IdOf(CatalogTypes.SourceOf(field.Row.Oid)), static field => field.Name);
        return [.. columns.Select(static each => each.Key).Union(fields.Select(static each => each.Key))
            .SelectMany(ColumnsOf, (id, column) => new ViewSource(id, column.Id, column.Name,
                fields[id].Contains(column.Name) || columns[id].Any(each => each.Id == column.Id && each.Column.IsNeeded)))];
    }

    private IReadOnlyList<ColumnEntry> ColumnsOf(long relation) => context.Catalog.Objects.GetRelation(relation).Columns;

    private static ViewColumn[] BuildColumns(QueryPlan query, IReadOnlyList<string> names)
    {
        SizeLimits.CheckColumns(query.Columns.Count);
        if (names.Count > query.Columns.Count)
            throw new SqlException(SqlState.SyntaxError, "CREATE VIEW specifies more column names than columns");
        if (query.Columns.FirstOrDefault(static column => (column.Value.Type.Element ?? column.Value.Type).IsPseudo) is { } pseudo)
            throw new SqlException(SqlState.InvalidTableDefinition, $"column \"{pseudo.Name}\" has pseudo-type {pseudo.Value.Type}");
        return RequireDistinct([.. query.Columns.Select((column, i) => new ViewColumn(i < names.Count ? names[i] : column.Name,
            column.Value.Type == SqlTypes.Unknown ? SqlTypes.Text.Oid : column.Value.DeclaredType.Oid, column.Value.Modifier,
            column.Value.DeclaredType.AsColumn.OwnCollation))]);
    }

    private static ViewColumn[] RequireDistinct(ViewColumn[] columns) =>
        columns.GroupBy(static column => column.Name).FirstOrDefault(static group => group.Count() > 1) is { } twice
            ? throw new SqlException(SqlState.DuplicateColumn, $"column \"{twice.Key}\" specified more than once")
            : columns;

    private void RequireSameColumns(View old, View view)
    {
        if (view.Columns.Count < old.Columns.Count)
            throw new SqlException(SqlState.InvalidTableDefinition, "cannot drop columns from view");
        foreach ((int i, (ViewColumn before, ViewColumn after)) in old.Columns.Zip(view.Columns).Index())
        {
            if (before.Name != after.Name)
                throw new SqlException(SqlState.InvalidTableDefinition,
                    $"cannot change name of view column \"{before.Name}\" to \"{after.Name}\"");
            if (before with { Default = null } != after && !HasUnrecordedDomain(old, i, after.TypeOid))
                throw new SqlException(SqlState.InvalidTableDefinition, $"cannot change data type of view column \"{before.Name}\"");
        }
    }

    /// <summary>Whether a view's query gives a column a domain, where a released build has stored the base type, as for a UNION.</summary>
    private bool HasUnrecordedDomain(View view, int column, uint type) =>
        context.Catalog.Types.Get(type) is { Parent: not null } domain && domain.Base.Oid == view.Columns[column].TypeOid
        && ViewExpander.Plan(CreatePlan(), view).Columns[column].Value.DeclaredType == domain;

    /// <summary>Applies view options. An option without a value gets <paramref name="missing"/>, or is removed if that is null.</summary>
    private static View WithOptions(View view, IReadOnlyList<OptionItem> options, string? missing)
    {
        List<string> kept = [.. view.Options];
        foreach (OptionItem option in options)
        {
            kept.RemoveAll(old => old.Split('=')[0] == option.Name);
            if ((option.Value ?? missing) is not { } value)
                continue;
            kept.Add(option.Name switch
            {
                "check_option" when value is "local" or "cascaded" => $"check_option={value}",
                "security_barrier" or "security_invoker" =>
                    option.Name + (SqlTypes.Boolean.Format.Parse(value, EvaluationContext.Default).Boolean ? "=true" : "=false"),
                _ => throw new SqlException(SqlState.InvalidParameterValue, $"unrecognized parameter or value \"{option.Name}\""),
            });
        }

        view = view with { Options = kept };
        return view.CheckOption is null || ModifyTarget.FindSimple(view) is not null ? view
            : throw new SqlException(SqlState.FeatureNotSupported, "WITH CHECK OPTION is supported only on automatically updatable views");
    }

    /// <summary>Runs ALTER VIEW … SET DEFAULT and DROP DEFAULT.</summary>
    public async ValueTask SetDefaultsAsync(RelationEntry relation, IEnumerable<SetColumnDefault> actions)
    {
        ViewColumn[] columns = [.. relation.View!.Columns];
        foreach (SetColumnDefault set in actions)
        {
            PlanContext plan = context.CreatePlan();
            int place = relation.GetColumn(set.Column).Number - 1;
            Column column = ViewExpander.ColumnsOf(plan, relation.View)[place];
            string? text = set.Value is null ? null : ExpressionText.Write(set.Value);
            new ModifyPlanner(plan).BindDefault(column with { Default = text });
            columns[place] = columns[place] with
            {
                Default = text is null ? null
                    : context.Use(text, context.Definitions.Bind(DefinitionSite.BinderOf(text, [], column.Type), out _)),
            };
        }

        context.Change.Put(relation.View with { Columns = columns });
    }

    /// <summary>Runs ALTER VIEW … RENAME COLUMN, SET or RESET.</summary>
    public void Alter(RelationEntry relation, AlterAction action)
    {
        View view = relation.View!;
        context.Change.Put(action is RenameColumn rename && relation.GetColumn(rename.Column).Name is var name
            ? view with
            {
                Columns =
                RequireDistinct([.. view.Columns.Select(each => each.Name == name ? each with { Name = rename.NewName } : each)])
            }
            : WithOptions(view, ((SetOptions)action).Options, missing: null));
    }
}
