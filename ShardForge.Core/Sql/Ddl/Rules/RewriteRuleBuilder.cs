using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Rules;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Rules;

/// <summary>Checks CREATE RULE, and brings its texts into a form that means the same in every session and after later DDL.</summary>
internal sealed class RewriteRuleBuilder(DdlContext context, RelationEntry relation, CreateRule create)
{
    public const string OfView = "_RETURN";

    private readonly RuleConditions _conditions = new(context);

    public RewriteRule Build(RowRules rules)
    {
        if (relation.Kind is not ('r' or 'p' or 'v'))
        {
            throw relation.Kind == 'm' ? new SqlException(SqlState.FeatureNotSupported, "rules on materialized views are not supported")
                : new SqlException(SqlState.WrongObjectType, $"relation \"{relation.Name}\" cannot have rules");
        }

        if (create.Name == OfView)
            throw Invalid($"non-view rule for \"{relation.Name}\" must not be named \"{OfView}\"");
        RewriteRule? old = (RewriteRule?)rules.Find(ObjectKind.Rule, create.Name);
        RewriteRule rule = new(old?.Id ?? context.Change.TakeId(), create.Name, create.Event, create.IsInstead)
        {
            Mode = old?.Mode ?? TriggerMode.Origin,
            Where = create.Condition is null ? null : Store(new RuleCondition(create.Condition, Alias: "")),
            Actions = [.. create.Actions.Select(text => Store(new RuleCondition(SpellOutValues(text), Alias: "") { IsAction = true }))],
        };
        if (rule.Actions.Count(static action => new RuleQuery(RuleRows.Parse(action), Origin: null).Returning.Count > 0) > 1)
            throw new SqlException(SqlState.FeatureNotSupported, "cannot have multiple RETURNING lists in a rule");
        return old is null || create.IsReplaced ? rule : throw RowRuleRunner.Duplicate(ObjectKind.Rule, create.Name, relation);
    }

    /// <summary>Runs CREATE OR REPLACE RULE … ON SELECT, which gives a view another query.</summary>
    public void ReplaceView()
    {
        if (relation is not { Kind: 'v', View: { } view })
        {
            throw new SqlException(SqlState.WrongObjectType, $"relation \"{relation.Name}\" cannot have ON SELECT rules")
            {
                Detail = $"This operation is not supported for {NamedObject.WordOf(NamedObject.Of(relation).Kind)}s.",
            };
        }

        if (create is not { IsInstead: true, Condition: null, Actions: [var text] }
            || SqlParser.Parse(text)[0].Statement is not Query query)
            throw SqlException.NotSupported("A rule on SELECT other than an unconditional DO INSTEAD SELECT");
        if (!create.IsReplaced)
            throw new SqlException(SqlState.NotInRequiredState, $"\"{relation.Name}\" is already a view");
        if (create.Name != OfView)
            throw Invalid($"view rule for \"{relation.Name}\" must be named \"{OfView}\"");
        ViewBuilder views = new(context);
        ObjectName name = new(0, view.Schema, view.Name);
        if (!views.Build(name, [], text).Columns.SequenceEqual(view.Columns.Select(static column => column with { Default = null })))
            throw Invalid("SELECT rule's target list must have the names and types of the view's columns");
        views.Create(new CreateView(create.Position, name, [], query, text)
        {
            IsReplaced = true,
            Options = [.. view.Options.Select(static each => new OptionItem(0, each.Split('=')[0], each.Split('=')[1]))],
        });
    }

    private static SqlException Invalid(string message) => new(SqlState.InvalidObjectDefinition, message);

    private RuleCondition Store(RuleCondition written)
    {
        // A column that one of the tables gains would change the condition of such a join.
        if (Lexer.Read(written.Text, null, out _).Exists(static token => token.Is("natural")))
            throw SqlException.NotSupported("NATURAL JOIN in a rule");
        written = written.IsAction ? written : written with { Text = StoredSpelling.FromSql(written.Text, context.Catalog) };
        written = RuleConditions.SpellOut(written, Bind(written), ReferenceKind.Column, ReferenceKind.Star);
        PlanContext plan = Bind(written);
        UsedColumn[] uses = [.. plan.Names!.Columns.Where(static used => used.Table.IsOfCondition)];
        if (uses.Any(used => used.Table.Name == Missing))
            throw Invalid($"ON {Trigger.WordOf(create.Event)} rule cannot use {Missing.ToUpperInvariant()}");
        if (uses.Any(static used => used.Column?.IsSystem == true))
            throw SqlException.NotSupported("A system column of OLD or NEW in a rule");
        if (uses.Any(used => used.Table.Name == "new"
            && relation.Columns.Any(column => column.Column?.Generated is not null && (used.Column?.Name ?? column.Name) == column.Name)))
        {
            throw SqlException.NotSupported("A generated column of NEW in a rule");
        }

        return written with { Text = context.Use(written.Text, plan), ReadsRow = uses.Length > 0 };
    }

    /// <summary>The row that the rule's event does not have, or an empty name.</summary>
    private string Missing => create.Event == TriggerType.Insert ? "old" : create.Event == TriggerType.Delete ? "new" : "";

    private PlanContext Bind(RuleCondition written) => _conditions.Bind(plan =>
    {
        if (written.IsAction)
        {
            CheckAction(RuleRows.Parse(written), new TrialRows(relation).Plan(plan, written));
            return;
        }

        Scope scope = RuleBinder.CreateScope(plan, relation, alias: "");
        scope.Tables.RemoveAll(table => table.Name == Missing);
        plan.Expressions.BindCondition(StoredSpelling.Read(written.Text), scope, "WHERE");
    });

    private void CheckAction(Statement action, QueryPlan planned)
    {
        if (action is Notify && create.Condition is not null)
            throw Invalid("rules with WHERE conditions can only have SELECT, INSERT, UPDATE, or DELETE actions");
        RuleQuery query = new(action, Origin: null);
        if (query.With?.Tables.Any(static table => table.Body is not Query) == true)
            throw SqlException.NotSupported("A data-modifying statement in WITH in the action of a rule");
        if (query.Returning.Count == 0)
            return;
        if (create.Condition is not null || !create.IsInstead)
        {
            throw new SqlException(SqlState.FeatureNotSupported,
                $"RETURNING lists are not supported in {(create.Condition is null ? "non-INSTEAD" : "conditional")} rules");
        }

        if (planned.Columns.Count != relation.Columns.Count)
            throw Invalid($"RETURNING list has too {(planned.Columns.Count < relation.Columns.Count ? "few" : "many")} entries");
        foreach ((OutputColumn entry, ColumnEntry column) in planned.Columns.Zip(relation.Columns))
        {
            bool isOfType = entry.Value.DeclaredType.Oid == column.Type.Oid;
            if (!isOfType || (entry.Value.Modifier != column.Modifier && entry.Value.Modifier != TypeModifier.None
                && column.Modifier != TypeModifier.None))
            {
                throw new SqlException(SqlState.InvalidObjectDefinition,
                    $"RETURNING list's entry {column.Number} has different {(isOfType ? "size" : "type")} from column \"{column.Name}\"")
                {
                    Detail = isOfType ? null
                        : $"RETURNING list entry has type {entry.Value.DeclaredType}, but column has type {column.Type}.",
                };
            }
        }
    }

    /// <summary>Lists the columns of <c>old.*</c> and <c>new.*</c> in VALUES, which is bound value by value.</summary>
    private string SpellOutValues(string action)
    {
        TokenEdits edits = new(action);
        foreach (Expression value in SqlParser.Parse(action)[0].Statement is Insert { Source.Body: ValuesBody values }
            ? values.Rows.SelectMany(static row => row) : [])
        {
            if (value is AllColumns { Qualifier: [("old" or "new") and var row] } && edits.Find(value.Position) is { } at)
                edits.ReplaceName(at, string.Join(", ", relation.Columns.Select(column => $"{row}.{Identifiers.Quote(column.Name)}")));
        }

        return edits.ToString();
    }
}
