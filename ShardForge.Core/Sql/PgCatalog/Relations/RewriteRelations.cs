using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.PgCatalog.Texts;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.PgCatalog.Functions.ServerFunctions;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The relations and functions that describe the rules of CREATE RULE. <see cref="RuleRelations"/> has those of views.</summary>
internal static class RewriteRelations
{
    private sealed record Entry(RelationEntry Relation, RewriteRule Rule);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>(StringComparer.Ordinal)
    {
        ["pg_rewrite"] = new SystemRows<Entry>(Read)
        {
            IsCached = true,
            ["oid"] = static each => Number(Oids.Of(each.Rule.Id)),
            ["rulename"] = static each => Text(each.Rule.Name),
            ["ev_class"] = static each => Number(each.Relation.Oid),
            ["ev_type"] = static each =>
                Letter(each.Rule.Event == TriggerType.Update ? '2' : each.Rule.Event == TriggerType.Insert ? '3' : '4'),
            ["ev_enabled"] = static each => Letter((char)each.Rule.Mode),
            ["is_instead"] = static each => Flag(each.Rule.IsInstead),
            ["ev_qual"] = static each => Text(each.Rule.Where?.Text ?? "<>"),
        },
        ["pg_rules"] = new SystemRows<Entry>(Read)
        {
            ["schemaname"] = static each => Text(each.Relation.Schema.Name),
            ["tablename"] = static each => Text(each.Relation.Name),
            ["rulename"] = static each => Text(each.Rule.Name),
        }.With("definition", static (each, context) => Text(TextOf(each, isPretty: false, context))),
    };

    public static void AddTo(FunctionCatalog catalog) => Add(catalog, "pg_get_ruledef(oid, bool?) text", GetDefinition);

    private static SqlValue GetDefinition(SqlValue[] arguments, ServerView server, EvaluationContext context)
    {
        (uint oid, bool isPretty) = (OidOf(arguments[0]), FlagOf(arguments, 1));
        return Text(server.Objects.TryGetRelation(oid, out RelationEntry? relation) && relation.View is { } view
            ? $"CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {NameOf(relation, isPretty, context)} DO INSTEAD "
                + ViewText.Of(view, isPretty, context)
            : Read(server.LimitTo(server.Catalog.Links.WithPart(oid).Select(Oids.Of))).Where(each => Oids.Of(each.Rule.Id) == oid)
                .Select(each => TextOf(each, isPretty, context)).FirstOrDefault());
    }

    public static SqlValue HasRules(RelationEntry relation, EvaluationContext context) =>
        Flag(relation.View is not null || RowRuleRelations.Has(relation, context, static rules => rules.Rewrites.Count > 0));

    private static IEnumerable<Entry> Read(ServerView server) => server.Catalog.Contents.Rules.IsEmpty ? [] : server.Objects.Relations
        .SelectMany(relation => server.Catalog.FindRules(Oids.IdOf(relation.Oid))?.Rewrites ?? [],
            static (relation, rule) => new Entry(relation, rule));

    private static string NameOf(RelationEntry relation, bool isPretty, EvaluationContext context) =>
        isPretty ? SearchPaths.Qualify(relation.Schema.Name, relation.Name, context) : DefinitionText.NameOf(relation);

    // The condition and the actions are shown as they are stored.
    private static string TextOf(Entry entry, bool isPretty, EvaluationContext context)
    {
        (RelationEntry relation, RewriteRule rule) = entry;
        string actions = rule.Actions switch
        {
            [] => "NOTHING",
            [var only] => $" {Print(only)}",
            _ => $"({string.Concat(rule.Actions.Select(action => $" {Print(action)};\n"))})",
        };
        return $"CREATE RULE {Identifiers.Quote(rule.Name)} AS\n"
            + $"    ON {Trigger.WordOf(rule.Event)} TO {NameOf(relation, isPretty, context)}"
            + $"{(rule.Where is null ? "" : $"\n   WHERE {Print(rule.Where)}")} DO {(rule.IsInstead ? "INSTEAD " : "")}{actions};";

        string Print(RuleCondition text) => OperatorText.Qualify(text, relation, context);
    }
}
