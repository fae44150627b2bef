using System.Text;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.PgCatalog.Functions;
using ShardForge.Sql.PgCatalog.Texts;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.PgCatalog.Functions.ServerFunctions;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The relations and functions that describe triggers and row-level security, such as <c>pg_trigger</c>.</summary>
internal static class RowRuleRelations
{
    private sealed record Edge(RowRule Rule, string Class, uint Needed, char Type, int Column = 0);

    private sealed record Entry<T>(RelationEntry Relation, T Rule);

    private sealed record Event(RelationEntry Relation, Trigger Trigger, TriggerType Operation, int Order, string? Column = null);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>(StringComparer.Ordinal)
    {
        ["pg_trigger"] = new SystemRows<Entry<Trigger>>(ReadAllTriggers)
        {
            IsCached = true,
            ["oid"] = static each => Oid(each.Rule.Id),
            ["tgrelid"] = static each => Number(each.Relation.Oid),
            ["tgparentid"] = static each => Oid(each.Rule.Parent),
            ["tgname"] = static each => Text(each.Rule.Name),
            ["tgfoid"] = static each => Number(each.Rule.Function),
            ["tgtype"] = static each => Number((long)each.Rule.Type),
            ["tgenabled"] = static each => Letter((char)each.Rule.Mode),
            ["tgisinternal"] = static each => Flag(InternalTriggers.IsInternal(each.Rule.Id)),
            ["tgconstrrelid"] = static each => Oid(each.Rule.Referenced),
            ["tgconstraint"] = static each => Oid(each.Rule.Constraint),
            ["tgdeferrable"] = static each => Flag(each.Rule.Timing != ConstraintTiming.Immediate),
            ["tginitdeferred"] = static each => Flag(each.Rule.Timing == ConstraintTiming.Deferred),
            ["tgnargs"] = static each => Number(each.Rule.Arguments.Count),
            ["tgattr"] = static each => Vector(SqlTypes.Int2, each.Rule.Columns.Select(id => Number(each.Relation.FindColumn(id)!.Number))),
            ["tgargs"] = static each =>
                SqlValue.From(Encoding.UTF8.GetBytes(string.Concat(each.Rule.Arguments.Select(static one => one + '\0')))),
            ["tgqual"] = static each => Text(each.Rule.When?.Text),
            ["tgoldtable"] = static each => Text(each.Rule.OldTable),
            ["tgnewtable"] = static each => Text(each.Rule.NewTable),
        }.With("tgconstrindid", static (each, context) =>
            Oid(InternalTriggers.IsInternal(each.Rule.Id)
                ? InternalTriggers.IndexOf(each.Rule, each.Relation.Table!, context.Server!.Catalog) : 0)),
        ["pg_constraint"] = new SystemRows<Entry<Trigger>>(
            static server => Read<Trigger>(server).Where(static each => each.Rule.Constraint > 0))
        {
            IsCached = true,
            ["oid"] = static each => Oid(each.Rule.Constraint),
            ["conname"] = static each => Text(each.Rule.Name),
            ["connamespace"] = static each => Number(each.Relation.Schema.Oid),
            ["contype"] = static _ => Letter('t'),
            ["condeferrable"] = static each => Flag(each.Rule.Timing != ConstraintTiming.Immediate),
            ["condeferred"] = static each => Flag(each.Rule.Timing == ConstraintTiming.Deferred),
            ["convalidated"] = static _ => Flag(true),
            ["conrelid"] = static each => Number(each.Relation.Oid),
            ["confupdtype"] = static _ => Letter(' '),
            ["confdeltype"] = static _ => Letter(' '),
            ["confmatchtype"] = static _ => Letter(' '),
            ["conislocal"] = static _ => Flag(true),
            ["connoinherit"] = static _ => Flag(true),
        },
        ["pg_depend"] = OfEdges(ReadEdges).With("refobjsubid", static (edge, _) => Number(edge.Column)),
        ["pg_shdepend"] = OfEdges(static server => Read<Policy>(server)
            .SelectMany(static each => each.Rule.Roles.Except([Role.Public]),
                static (each, role) => new Edge(each.Rule, "pg_authid", role, 'r'))),
        ["information_schema.triggers"] = OfEvents(ReadEvents)
            .With("event_manipulation", static (each, _) => Text(Trigger.WordOf(each.Operation)))
            .With("action_order", static (each, _) => Number(each.Order))
            .With("action_condition", static (each, context) => Text(TriggerText.OfCondition(each.Trigger, each.Relation, false, context)))
            .With("action_statement", static (each, context) => Text(TriggerText.OfCall(each.Trigger, context)))
            .With("action_orientation", static (each, _) => Text(each.Trigger.IsForEachRow ? "ROW" : "STATEMENT"))
            .With("action_timing", static (each, _) => Text(each.Trigger.TimeWords))
            .With("action_reference_old_table", static (each, _) => Text(each.Trigger.OldTable))
            .With("action_reference_new_table", static (each, _) => Text(each.Trigger.NewTable)),
        ["information_schema.triggered_update_columns"] = OfEvents(static server => ReadEvents(server)
                .Where(static each => each.Operation == TriggerType.Update)
                .SelectMany(static each => each.Trigger.Columns,
                    static (each, id) => each with { Column = each.Relation.FindColumn(id)!.Name }))
            .With("event_object_column", static (each, _) => Text(each.Column)),
        ["pg_policy"] = new SystemRows<Entry<Policy>>(Read<Policy>)
        {
            IsCached = true,
            ["oid"] = static each => Oid(each.Rule.Id),
            ["polname"] = static each => Text(each.Rule.Name),
            ["polrelid"] = static each => Number(each.Relation.Oid),
            ["polcmd"] = static each => Letter((char)each.Rule.Command),
            ["polpermissive"] = static each => Flag(!each.Rule.IsRestrictive),
            ["polroles"] = static each => Cell.Array(SqlTypes.Oid, each.Rule.Roles.Select(static role => Number(role))),
        }.With("polqual", static (each, context) => Text(TextOf(each.Rule.Using, each.Relation, context)))
            .With("polwithcheck", static (each, context) => Text(TextOf(each.Rule.Check, each.Relation, context))),
        ["pg_policies"] = new SystemRows<Entry<Policy>>(Read<Policy>)
        {
            IsCached = true,
            ["schemaname"] = static each => Text(each.Relation.Schema.Name),
            ["tablename"] = static each => Text(each.Relation.Name),
            ["policyname"] = static each => Text(each.Rule.Name),
            ["permissive"] = static each => Text(each.Rule.IsRestrictive ? "RESTRICTIVE" : "PERMISSIVE"),
            ["cmd"] = static each => Text(each.Rule.Command.ToString().ToUpperInvariant()),
        }.With("roles", static (each, context) => Names(each.Rule.Roles.Distinct()
                .Select(role => context.Server!.Catalog.Security.Find(role)?.Name ?? "public").Order(StringComparer.Ordinal)))
            .With("qual", static (each, context) => Print(each.Rule.Using, each.Relation, context))
            .With("with_check", static (each, context) => Print(each.Rule.Check, each.Relation, context)),
    };

    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.Add("pg_trigger_depth() int4",
            static (_, context) => Number(context.Frame?.TriggerDepth ?? 0), Volatility.Stable);
        Add(catalog, "pg_get_triggerdef(oid, bool?) text", static (arguments, server, context) =>
            Text(ReadAllTriggers(LimitToOwners(server, OidOf(arguments[0])))
                .Where(each => Oids.Of(each.Rule.Id) == OidOf(arguments[0]))
                .Select(each => TriggerText.Of(each.Rule, each.Relation, FlagOf(arguments, 1), context)).FirstOrDefault()));
        Add(catalog, "row_security_active(oid) bool", static (arguments, server, _) => IsActive(OidOf(arguments[0]), server));
        Add(catalog, "row_security_active(text) bool", static (arguments, server, context) =>
            IsActive(NameFunctions.GetRelation(arguments[0].Text, server, context).Oid, server));
    }

    /// <summary>Returns whether a relation has triggers or row-level security that satisfy a test.</summary>
    public static bool Has(RelationEntry relation, EvaluationContext context, Func<RowRules, bool> test) =>
        context.Server!.Catalog.FindRules(Oids.IdOf(relation.Oid)) is { } rules && test(rules);

    public static SqlValue HasTriggers(RelationEntry relation, EvaluationContext context) =>
        Flag(relation.HasReferences || (relation.Index is null && relation.Table?.Indexes.Any(static index => index.IsDeferrable) == true)
            || Has(relation, context, static rules => rules.Triggers.Count > 0));

    public static SqlValue HasRowSecurity(RelationEntry relation, EvaluationContext context) =>
        Flag(Has(relation, context, static rules => rules.HasRowSecurity));

    public static Func<RelationEntry, EvaluationContext, SqlValue> HasInsteadOf(TriggerType operation) => (view, context) =>
        Word(Has(view, context, rules => rules.Triggers.Any(each => each.Has(TriggerType.InsteadOf) && each.Has(operation))));

    private static SqlValue IsActive(uint table, ServerView server) =>
        Flag(Authorization.HasRowSecurity(server.Catalog, Oids.IdOf(table), server.User));

    private static SqlValue Oid(long id) => Number(id == 0 ? 0 : Oids.Of(id));

    private static IEnumerable<Entry<T>> Read<T>(ServerView server)
        where T : RowRule => server.Catalog.Contents.Rules.IsEmpty ? [] : server.Objects.Relations.SelectMany(
            relation => server.Catalog.FindRules(Oids.IdOf(relation.Oid))?.All.OfType<T>().OrderBy(static rule => rule.Id).ToArray() ?? [],
            static (relation, rule) => new Entry<T>(relation, rule));

    private static IEnumerable<Entry<Trigger>> ReadAllTriggers(ServerView server) =>
        server.Objects.Relations.Where(static relation => relation is { Table: not null, Index: null, View: null })
            .SelectMany(relation => InternalTriggers.Of(relation.Table!, server.Catalog),
                static (relation, trigger) => new Entry<Trigger>(relation, trigger))
            .Concat(Read<Trigger>(server));

    /// <summary>Returns a view of the relations that may have a trigger.</summary>
    private static ServerView LimitToOwners(ServerView server, uint trigger)
    {
        if (!InternalTriggers.IsInternal(Oids.IdOf(trigger)))
            return server.LimitTo(server.Catalog.Links.WithPart(trigger).Select(Oids.Of));
        return InternalTriggers.ConstraintOf(Oids.IdOf(trigger)) is not { } constraint ? server
            : server.LimitTo(server.Catalog.Links.WithPart(Oids.Of(constraint)).Select(server.Catalog.FindTable).OfType<Table>()
                .SelectMany(static table => table.ForeignKeys.Select(static key => key.ReferencedTable).Append(table.Id)).Select(Oids.Of));
    }

    private static IEnumerable<Edge> ReadEdges(ServerView server)
    {
        StoredDefinitions definitions = new(server.Catalog, server.OwnSession.Context with { Host = server });
        foreach ((RelationEntry relation, RowRule rule) in Read<RowRule>(server))
        {
            yield return new Edge(rule, "pg_class", relation.Oid, 'a');

            // pg_dump disables the copy in a partition only after it has created the original.
            if (rule is Trigger { Parent: not 0 } copy)
            {
                yield return new Edge(rule, rule.Class, Oids.Of(copy.Parent), 'P');
                yield return new Edge(rule, "pg_class", relation.Oid, 'S');
            }

            Definition definition = definitions.Of(Oids.IdOf(relation.Oid), DefinitionKind.Rule, rule.Id);
            Edge[] ofColumns = [.. definition.FindColumns(server.Catalog.Objects)
                .Concat((rule as Trigger)?.Columns.Select(id => relation.FindColumn(id)!) ?? [])
                .Select(column => new Edge(rule, "pg_class", column.Relation.Oid, 'n', column.Number)).Distinct()];
            foreach (Edge edge in ofColumns)
                yield return edge;
            foreach (uint oid in definition.Needs.Append((rule as Trigger)?.Function ?? 0)
                .Except(ofColumns.Select(static edge => edge.Needed).Append(relation.Oid)))
            {
                if (NamedObject.Find(server.Catalog, oid) is { } needed)
                    yield return new Edge(rule, needed.Class, oid, 'n');
            }
        }
    }

    private static SystemRows<Edge> OfEdges(Func<ServerView, IEnumerable<Edge>> read) => new(read)
    {
        IsCached = true,
        ["classid"] = static edge => ClassOf(edge.Rule.Class),
        ["objid"] = static edge => Oid(edge.Rule.Id),
        ["refclassid"] = static edge => ClassOf(edge.Class),
        ["refobjid"] = static edge => Number(edge.Needed),
        ["deptype"] = static edge => Letter(edge.Type),
    };

    private static SqlValue ClassOf(string name) =>
        Number(SystemRelation.TryGet(SystemRelation.PgCatalog, name, out SystemRelation? found) ? found.Oid : 0);

    private static IEnumerable<Event> ReadEvents(ServerView server) => Read<Trigger>(server)
        .Where(each => server.Catalog.Security.Owns(server.User, each.Relation.Oid) || server.Catalog.Security
            .MayAnyColumn(server.User, NamedObject.Of(each.Relation), AccessList.AllOf(ObjectKind.Table) & ~Privileges.Select))
        .SelectMany(static each => each.Rule.Operations.Except([TriggerType.Truncate]),
            static (each, operation) => new Event(each.Relation, each.Rule, operation, Order: 0))
        .GroupBy(static each => (each.Relation.Oid, each.Operation, each.Trigger.IsForEachRow, each.Trigger.TimeWords))
        .SelectMany(static alike => alike.OrderBy(static each => each.Trigger.Name, StringComparer.Ordinal)
            .Select(static (each, i) => each with { Order = i + 1 }));

    private static SystemRows<Event> OfEvents(Func<ServerView, IEnumerable<Event>> read) => new SystemRows<Event>(read)
    {
        ["trigger_schema"] = static each => Text(each.Relation.Schema.Name),
        ["trigger_name"] = static each => Text(each.Trigger.Name),
        ["event_object_schema"] = static each => Text(each.Relation.Schema.Name),
        ["event_object_table"] = static each => Text(each.Relation.Name),
    }.InDatabase("trigger_catalog", "event_object_catalog");

    private static string? TextOf(RuleCondition? condition, RelationEntry relation, EvaluationContext context)
    {
        string? text = condition is null ? null : new RuleConditions(OperatorText.ContextOf(context)).TextOf(condition, relation);
        if (text is null || !RuleBinder.HasSubquery(text))
            return text;

        // A condition with a subquery is shown as it is stored, and not printed from its bound form.
        return OperatorText.Qualify(condition! with { Text = text, Alias = relation.Name }, relation, context);
    }

    private static SqlValue Print(RuleCondition? condition, RelationEntry relation, EvaluationContext context) =>
        TextOf(condition, relation, context) is { } text
            ? Text(DefinitionText.OfExpression(text, relation, isPretty: false, context)) : SqlValue.Null;
}
