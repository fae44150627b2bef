using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Rules;

/// <summary>Stores the texts of triggers, rules and policies, and keeps them right while the objects that they use change.</summary>
internal sealed class RuleConditions(DdlContext context)
{
    private readonly StoredTexts _texts = new(context);

    /// <summary>Checks a condition, and returns it in a form that means the same in every session and after later DDL.</summary>
    public RuleCondition Store(RuleCondition written, RelationEntry relation)
    {
        if (Lexer.Read(written.Text, null, out _).Exists(
            token => token is { Kind: TokenKind.Identifier, Text: "ctid" or "xmin" or "xmax" or "cmin" or "cmax" }
                || (token is { Kind: TokenKind.Identifier, Text: "tableoid" } && written.Alias.Length > 0)))
        {
            throw SqlException.NotSupported("A system column in the condition of a trigger or policy");
        }

        written = written with { Text = ArrayTexts.Mark(written.Text, context.Catalog) };

        // In a subquery, a column that another table gains could otherwise take over an unqualified name.
        if (RuleBinder.HasSubquery(written.Text))
        {
            TokenEdits edits = new(written.Text);
            foreach (UsedColumn used in Bind(written, relation).Names.Columns)
            {
                if (used is { Qualifiers: 0, Column: { IsMerged: false } column, Table.RelationOid: not 0 }
                    && edits.Find(used.Position) is { } at)
                {
                    edits.Replace(at, 1, $"{Identifiers.Quote(used.Table.Name)}.{Identifiers.Quote(column.Name)}");
                }
            }

            written = written with { Text = edits.ToString() };
        }

        return written with { Text = context.Use(Bind(written, relation)).Qualify() };
    }

    /// <summary>Returns a policy's condition as it has to be written today, with the current name of its table.</summary>
    public string TextOf(RuleCondition condition, RelationEntry relation)
    {
        if (condition.Alias == relation.Name)
            return condition.Text;
        TokenEdits edits = new(condition.Text);
        foreach (UsedColumn used in _texts.Bind(condition, relation).Names.Columns)
        {
            if (used is { Qualifiers: 1, Table.IsOfCondition: true } && edits.Find(used.Position) is { } at)
                edits.Replace(at, 1, Identifiers.Quote(relation.Name));
        }

        return edits.ToString();
    }

    /// <summary>Returns a relation's triggers and policies with what each depends on.</summary>
    public IEnumerable<Dependent> PartsOf(NamedObject item, string description) =>
        (context.Catalog.FindRules(Oids.IdOf(item.Oid))?.All ?? []).Where(static rule => rule is not Trigger { Parent: not 0 })
            .OrderBy(static rule => rule.Id).Select(rule => new Dependent(item,
            $"{NamedObject.WordOf(rule.Kind)} {rule.Name} on {description}",
            [.. rule.Conditions.SelectMany(each => _texts.Bind(each, item.Relation!).Needs), (rule as Trigger)?.Function ?? 0],
            new DropRowRule(0, rule.Kind, rule.Name, new ObjectName(0, item.Schema, item.Name), IfExists: true)));

    /// <summary>Follows the rename of a column. Its drop or a new type are refused while a trigger or policy uses it.</summary>
    public void Follow(long relation, AlterAction action)
    {
        string? name = (action as RenameColumn)?.Column ?? (action as DropColumn)?.Column ?? (action as SetColumnType)?.Column;
        if (name is null || context.Catalog.Contents.Rules.IsEmpty)
            return;
        RelationEntry changed = context.Catalog.Objects.GetRelation(relation);
        if (changed.Columns.FirstOrDefault(each => each.Name == name) is not { } column)
            return;

        string what = $"column {name} of table {changed.Name}";
        List<string> users = [];
        foreach (long id in TextUsers.Reaching(context.Catalog, relation, changed.Name).Union([relation]))
        {
            foreach (RowRule rule in context.Change.RulesOf(id).All.OrderBy(static each => each.Id))
            {
                RelationEntry owner = context.Catalog.Objects.GetRelation(id);
                if (!rule.Conditions.Any(each => Uses(column, _texts.Bind(each, owner)))
                    && !(id == relation && rule is Trigger trigger && trigger.Columns.Contains(column.Id)))
                {
                    continue;
                }

                users.Add($"{NamedObject.WordOf(rule.Kind)} {rule.Name} on table {owner.Name} depends on {what}");
                context.Change.Put(action switch
                {
                    RenameColumn rename =>
                        context.Change.RulesOf(id).With(rule.WithTexts(each => Rename(each, owner, column, rename.NewName))),
                    DropColumn => context.Change.RulesOf(id).Without(rule),
                    _ => throw new SqlException(SqlState.FeatureNotSupported, rule is RewriteRule
                        ? "cannot alter type of a column used by a view or rule"
                        : $"cannot alter type of a column used in a {NamedObject.WordOf(rule.Kind)} definition")
                    {
                        Detail = $"{users[^1][..^what.Length]}column \"{name}\"",
                    },
                });
            }
        }

        if (users.Count == 0 || action is not DropColumn drop)
            return;
        Dependents.NoteCascade(context, drop.IsCascade ? Dependents.NamesIn(users) : throw Dependents.StillNeeded(what, users));
    }

    // An INSERT without a column list assigns columns that it does not name.
    private static bool Uses(ColumnEntry column, BoundText text) => UsesOf(column, text).Any()
        || text.Names.Fields.Exists(field => CatalogTypes.SourceOf(field.Row.Oid) == column.Relation.Oid && field.Name == column.Name)
        || text.Relations.Where(used => Oids.Of(used.Id) == column.Relation.Oid).SelectMany(static used => used.Columns)
            .Any(used => used.Column.Name == column.Name && text.Names.Assigned.Contains(used.Column));

    private static IEnumerable<UsedColumn> UsesOf(ColumnEntry column, BoundText text) =>
        text.Names.Columns.Where(used => used.Table.RelationOid == column.Relation.Oid && used.Column?.Name == column.Name);

    private string Rename(RuleCondition condition, RelationEntry owner, ColumnEntry column, string name)
    {
        BoundText text = _texts.Bind(condition, owner);
        TokenEdits edits = new(text.Text);
        foreach (UsedColumn used in UsesOf(column, text))
        {
            edits.Replace(edits.Find(used.Position)!.Value + (2 * used.Qualifiers), 1,
                Identifiers.Quote(name) + (text.Names.OutputNames.Contains(used.Position) ? $" AS {Identifiers.Quote(column.Name)}" : ""));
        }

        text.RenameField(edits, column.Relation.Oid, column.Name, name);
        return edits.ToString();
    }

    private BoundText Bind(RuleCondition condition, RelationEntry relation) =>
        Bind(condition.Text, plan => RuleBinder.BindText(plan, condition, RuleBinder.CreateScope(plan, relation, condition.Alias)));

    // Privileges on the relations in a condition are checked each time that it is used, not now.
    public BoundText Bind(string text, Action<PlanContext> bind)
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

        return new BoundText(text, plan);
    }
}
