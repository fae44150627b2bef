using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

using static ShardForge.Sql.Catalog.StoredLists;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>The system table that stores triggers, rules and policies, and the conversion to and from its rows.</summary>
/// <remarks><code>
/// 65 row rules   (relation)   triggers, policies, has row security, forces it, disabled constraints, rules
///    a trigger:  id, name, type, function, mode, columns, arguments, condition, old table, new table, constraint, from, timing,
///                parent
///    a policy:   id, name, command, is restrictive, roles, USING and its alias, WITH CHECK and its alias
///    a rule:     id, name, event, is INSTEAD, mode, condition, actions, whether each of those reads OLD or NEW
/// </code></remarks>
internal static class RowRuleTable
{
    public static readonly Table Table = SystemTables.Define(65, "row_rules", 1, ("relation", SqlTypes.Int8),
        ("triggers", ListOf(SqlTypes.Int8, SqlTypes.Text, SqlTypes.Int4, SqlTypes.Oid, SqlTypes.Int2, SqlTypes.Int4.Array,
            SqlTypes.Text.Array, SqlTypes.Text, SqlTypes.Text, SqlTypes.Text, SqlTypes.Int8, SqlTypes.Int8, SqlTypes.Int2, SqlTypes.Int8)),
        ("policies", ListOf(SqlTypes.Int8, SqlTypes.Text, SqlTypes.Int2, SqlTypes.Boolean, SqlTypes.Oid.Array, SqlTypes.Text,
            SqlTypes.Text, SqlTypes.Text, SqlTypes.Text)),
        ("has_row_security", SqlTypes.Boolean), ("forces_row_security", SqlTypes.Boolean), ("disabled", SqlTypes.Int8.Array),
        ("rewrites", ListOf(SqlTypes.Int8, SqlTypes.Text, SqlTypes.Int4, SqlTypes.Boolean, SqlTypes.Int2, SqlTypes.Text,
            SqlTypes.Text.Array, SqlTypes.Boolean.Array)));

    public static StoredEntry RowOf(RowRules rules) => SecurityTables.Row(Table, Number(rules.Relation),
        Pack(rules.Triggers, static each =>
        [
            Number(each.Id), Text(each.Name), Number((long)each.Type), Number(each.Function), Number((long)each.Mode),
            Cell.Array(SqlTypes.Int4, each.Columns.Select(static id => Number(id))), Cell.Array(SqlTypes.Text, each.Arguments.Select(Text)),
            Text(each.When?.Text), Text(each.OldTable), Text(each.NewTable), Number(each.Constraint), Number(each.Referenced),
            Number((long)each.Timing), Number(each.Parent),
        ]),
        Pack(rules.Policies, static each =>
        [
            Number(each.Id), Text(each.Name), Number((long)each.Command), Flag(each.IsRestrictive),
            Cell.Array(SqlTypes.Oid, each.Roles.Select(static oid => Number(oid))), Text(each.Using?.Text), Text(each.Using?.Alias),
            Text(each.Check?.Text), Text(each.Check?.Alias),
        ]),
        Flag(rules.HasRowSecurity), Flag(rules.ForcesRowSecurity), Cell.Array(SqlTypes.Int8, rules.DisabledConstraints.Select(Number)),
        Pack(rules.Rewrites, static each =>
        [
            Number(each.Id), Text(each.Name), Number((long)each.Event), Flag(each.IsInstead), Number((long)each.Mode),
            Text(each.Where?.Text), Cell.Array(SqlTypes.Text, each.Actions.Select(static action => Text(action.Text))),
            Cell.Array(SqlTypes.Boolean, each.Conditions.Select(static text => Flag(text.ReadsRow))),
        ]));

    public static RowRules FromRow(SqlValue[] row) => new(row[0].Integer)
    {
        Triggers = Unpack(row[1], static each => new Trigger(each[0].Integer, each[1].Text, (TriggerType)each[2].Integer)
        {
            Function = (uint)each[3].Integer,
            Mode = (TriggerMode)each[4].Integer,
            Columns = [.. each[5].Array.Elements.Select(static id => (int)id.Integer)],
            Arguments = [.. each[6].Array.Elements.Select(static argument => argument.Text)],
            When = ToCondition(each[7], Text("")),
            OldTable = each[8].IsNull ? null : each[8].Text,
            NewTable = each[9].IsNull ? null : each[9].Text,
            Constraint = each[10].Integer,
            Referenced = each[11].Integer,
            Timing = (ConstraintTiming)each[12].Integer,
            Parent = each[13].Integer,
        }),
        Policies = Unpack(row[2], static each => new Policy(each[0].Integer, each[1].Text, (PolicyCommand)each[2].Integer, each[3].Boolean)
        {
            Roles = [.. each[4].Array.Elements.Select(static oid => (uint)oid.Integer)],
            Using = ToCondition(each[5], each[6]),
            Check = ToCondition(each[7], each[8]),
        }),
        HasRowSecurity = row[3].Boolean,
        ForcesRowSecurity = row[4].Boolean,
        DisabledConstraints = [.. row[5].Array.Elements.Select(static oid => oid.Integer)],
        Rewrites = row[6].IsNull ? [] : Unpack(row[6], ToRewrite),
    };

    private static RewriteRule ToRewrite(SqlValue[] fields)
    {
        (SqlValue[] actions, SqlValue[] reads) = (fields[6].Array.Elements, fields[7].Array.Elements);
        return new RewriteRule(fields[0].Integer, fields[1].Text, (TriggerType)fields[2].Integer, fields[3].Boolean)
        {
            Mode = (TriggerMode)fields[4].Integer,
            Where = fields[5].IsNull ? null : new RuleCondition(fields[5].Text, Alias: "") { ReadsRow = reads[0].Boolean },
            Actions = [.. actions.Zip(reads[^actions.Length..],
                static (text, read) => new RuleCondition(text.Text, Alias: "") { IsAction = true, ReadsRow = read.Boolean })],
        };
    }

    private static RuleCondition? ToCondition(SqlValue text, SqlValue alias) => text.IsNull ? null : new(text.Text, alias.Text);
}
