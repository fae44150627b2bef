using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Planner.Rules;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Definitions;

/// <summary>The kinds of definitions that an object can have. The numbers are stored.</summary>
internal enum DefinitionKind
{
    Default = 0,
    Generated = 1,
    Constraint = 2,
    Index = 3,
    Statistics = 4,
    Query = 5,
    Rule = 6,
    Body = 7,
}

/// <summary>Identifies a definition. <paramref name="Part"/> is the id of its column, constraint, index or rule.</summary>
internal readonly record struct DefinitionKey(long Owner, DefinitionKind Kind, long Part, int Ordinal);

/// <summary>A place where the catalog stores a definition, with the text and the way to bind it there.</summary>
internal sealed record DefinitionSite(DefinitionKey Key, string Name, string Text, Action<PlanContext> Bind)
{
    public static List<DefinitionSite> AllOf(CatalogImage catalog, long id)
    {
        List<DefinitionSite> sites = [];
        Rewrite(catalog, id, put: static _ => { }, site =>
        {
            sites.Add(site);
            return site.Text;
        });
        return sites;
    }

    /// <summary>Replaces the texts of an object, and passes its table, view, rules, type or routine on if that has changed.</summary>
    public static void Rewrite(CatalogImage catalog, long id, Action<object> put, Func<DefinitionSite, string> print)
    {
        (DefinitionKey last, bool differs) = (default, false);
        Table? table = catalog.FindTable(id);
        Put(table is null ? null : table with
        {
            Columns = [.. table.Columns.Select(each => (each.Default ?? each.Generated) is null ? each : each with
            {
                Default = Default(each.Id, each.Name, each.Default, each.Type),
                Generated = OfRow(DefinitionKind.Generated, each.Id, each.Name, each.Generated, each.Type),
            })],
            Checks = [.. table.Checks.Select(
                each => each with { Condition = OfRow(DefinitionKind.Constraint, each.Id, each.Name, each.Condition)! })],
            Indexes = [.. table.Indexes.Select(
                each => each.WithExpressions(text => OfRow(DefinitionKind.Index, each.Id, each.Name, text)!))],
            Statistics = [.. table.Statistics.Select(
                each => each.WithExpressions(text => OfRow(DefinitionKind.Statistics, each.Id, each.Name, text)!))],
        });
        Put(catalog.FindView(id) is not { } view ? null : view with
        {
            Text = Visit(DefinitionKind.Query, 0, view.Name, view.Text, plan => ViewExpander.Plan(plan, view)),
            Columns = [.. view.Columns.Select((each, i) => each.Default is null ? each
                : each with { Default = Default(i + 1, each.Name, each.Default, catalog.Types.Find(each.TypeOid)) })],
        });
        Put(catalog.FindRules(id) is not { } rules ? null : rules.With(rules.All.Select(rule => rule.WithTexts(
            each => Visit(DefinitionKind.Rule, rule.Id, rule.Name, each.Text, BinderOf(each, catalog.Objects.GetRelation(id)))))));
        Put(catalog.Defined.Find(Oids.Of(id)) switch
        {
            UserType type when catalog.Types.Get(type.Oid).Base is var value => type with
            {
                Default = Default(0, type.Name, type.Default, value),
                Checks = [.. type.Checks.Select(each => each with
                {
                    Condition = Visit(DefinitionKind.Constraint, each.Id, each.Name, each.Condition,
                        BinderOf(each.Condition, [new Column { Id = 1, Name = "value", Type = value }])),
                })],
            },
            Routine routine => routine with
            {
                Body = routine.BodyKind == RoutineBodyKind.Text ? routine.Body
                    : Visit(DefinitionKind.Body, 0, routine.Name, routine.Body, BinderOf(routine)),
                Parameters = [.. routine.Parameters.Select(
                    each => each with { Default = Default(0, routine.Name, each.Default, catalog.Types.Find(each.Type)) })],
            },
            _ => null,
        });

        string? Default(long part, string name, string? text, SqlType? type) =>
            text is null ? null : Visit(DefinitionKind.Default, part, name, text, BinderOf(text, [], type));

        string? OfRow(DefinitionKind kind, long part, string name, string? text, SqlType? type = null) =>
            text is null ? null : Visit(kind, part, name, text, BinderOf(text, table.Columns, type, table));

        string Visit(DefinitionKind kind, long part, string name, string text, Action<PlanContext> bind)
        {
            last = new DefinitionKey(id, kind, part, (last.Owner, last.Kind, last.Part) == (id, kind, part) ? last.Ordinal + 1 : 0);
            string printed = print(new DefinitionSite(last, name, text, bind));
            differs |= printed != text;
            return printed;
        }

        void Put(object? item)
        {
            if (differs)
                put(item!);
            differs = false;
        }
    }

    /// <summary>Binds an expression. A default needs its target <paramref name="type"/>, and a whole row its table.</summary>
    public static Action<PlanContext> BinderOf(string text, IEnumerable<Column> columns, SqlType? type = null, Table? table = null) =>
        plan =>
        {
            ScopeColumn[] row = [.. columns.Select(
                column => new ScopeColumn(plan.Layout, column.Name, column.DeclaredType, column.Modifier) { IsHidden = column.IsHidden })];
            ScopeTable names = new(table?.Name ?? "", row) { RelationOid = table is null ? 0 : Oids.Of(table.Id) };
            using BindContext.SealScope stored = plan.Under(Seal.Read(text));
            BoundExpression value = plan.Expressions.Bind(StoredSpelling.Read(text), new Scope(outer: null) { Tables = { names } });
            if (type is { IsPseudo: false })
                plan.Types.Assign(value, type.Base, TypeModifier.None, 0);
        };

    public static Action<PlanContext> BinderOf(RuleCondition condition, RelationEntry relation) => condition.IsAction
        ? plan => plan.BindAs(RuleRows.ContextOf(relation, condition.Text), () => new TrialRows(relation).Plan(plan, condition))
        : plan => RuleBinder.Bind(plan, relation, condition, RuleBinder.CreateScope(plan, relation, condition.Alias));

    public static Action<PlanContext> BinderOf(Routine routine) => plan =>
    {
        plan.Parameters = RoutinePlan.CreateParameters(
            RoutineInstance.Create(routine, plan.Catalog, [.. routine.InputTypes.Select(plan.Catalog.Types.Get)]));
        foreach (Statement statement in routine.BodyKind == RoutineBodyKind.Text ? [] : RoutinePlan.Parse(routine))
            StatementPlan.Create(statement, plan);
    };
}
