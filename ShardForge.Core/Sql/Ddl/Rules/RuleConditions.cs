using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Rules;

/// <summary>Checks the texts of triggers, rules and policies, and brings them into their stored form.</summary>
internal sealed class RuleConditions(DdlContext context)
{
    /// <summary>Checks a condition, and returns it in a form that means the same in every session and after later DDL.</summary>
    public RuleCondition Store(RuleCondition written, RelationEntry relation)
    {
        if (Lexer.Read(written.Text, null, out _).Exists(
            token => token is { Kind: TokenKind.Identifier, Text: "ctid" or "xmin" or "xmax" or "cmin" or "cmax" }
                || (token is { Kind: TokenKind.Identifier, Text: "tableoid" } && written.Alias.Length > 0)))
        {
            throw SqlException.NotSupported("A system column in the condition of a trigger or policy");
        }

        written = written with { Text = StoredSpelling.FromSql(written.Text, context.Catalog) };

        // In a subquery, a column that another table gains could otherwise take over an unqualified name.
        if (RuleBinder.HasSubquery(written.Text))
            written = SpellOut(written, Bind(written, relation), ReferenceKind.Column);
        return written with { Text = context.Use(written.Text, Bind(written, relation)) };
    }

    public static RuleCondition SpellOut(RuleCondition written, PlanContext plan, params ReferenceKind[] kinds)
    {
        Definition definition = new DefinitionResolver(written.Text, plan).Resolve();
        return written with { Text = new DefinitionPrinter(definition, plan.Catalog, plan.Catalog) { SpellsOut = kinds }.Print() };
    }

    /// <summary>Returns a policy's condition as it has to be written today, with the current name of its table.</summary>
    /// <remarks>
    /// The condition may use that name for something else. Once <c>a2</c> has taken the place of <c>a</c>, <c>a.id = a2.id</c> must not
    /// become <c>a.id = a.id</c>. The row then keeps its old name: <c>(SELECT … FROM (SELECT a.id) AS a2)</c>.
    /// </remarks>
    public string TextOf(RuleCondition condition, RelationEntry relation)
    {
        if (condition.Alias == relation.Name)
            return condition.Text;
        string name = Identifiers.Quote(relation.Name);
        UsedNames names = context.Definitions.Bind(DefinitionSite.BinderOf(condition, relation), out _).Names!;
        UsedColumn[] uses = [.. names.Columns.Where(static used => used.Table.IsOfCondition)];
        if (uses.Any(used => used.Qualifiers == 1 && IsTaken(relation.Name, used, names)))
        {
            IEnumerable<string> columns = uses.Any(static used => used.Column is null) ? [$"{name}.*"]
                : uses.Select(used => DefinitionPrinter.Join(relation.Name, used.Column!.Name)).Distinct();
            return $"(SELECT {Seal.Remove(condition.Text)} FROM (SELECT {string.Join(", ", columns)}) "
                + $"AS {Identifiers.Quote(condition.Alias)}){Seal.Read(condition.Text).Suffix}";
        }

        TokenEdits edits = new(condition.Text);
        foreach (UsedColumn used in uses)
        {
            if (used.Qualifiers == 1 && edits.Find(used.Position) is { } at)
                edits.Replace(at, 1, name);
        }

        return edits.ToString();
    }

    // A FROM item hides the policy's table, and a column hides its whole row.
    private static bool IsTaken(string name, UsedColumn used, UsedNames names) =>
        names.Tables.Concat(names.Aliased.Select(static each => each.Table)).Any(table => table.Name == name)
        || (used.Column is null && names.Tables.Append(used.Table).Any(table => table.Columns.Any(column => column.Name == name)));

    private PlanContext Bind(RuleCondition condition, RelationEntry relation) =>
        Bind(plan => RuleBinder.BindText(plan, condition, RuleBinder.CreateScope(plan, relation, condition.Alias)));

    // Privileges on the relations in a condition are checked each time that it is used, not now.
    public PlanContext Bind(Action<PlanContext> bind)
    {
        PlanContext plan = context.CreatePlan().CreateInner(context.Evaluation.As(Role.Administrator) with { OnlyDescribes = true });
        plan.Names = new UsedNames();
        bind(plan);
        DdlContext.RequireNoParameters(plan);
        foreach (string schema in plan.Relations.Select(static used => used.Schema)
            .Concat(plan.Objects.Where(static used => used.LiteralType is null).Select(static used => used.Schema)))
        {
            Authorization.CheckSchema(context.Evaluation, schema, Privileges.Usage);
        }

        return plan;
    }
}
