using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Texts;

/// <summary>Formats constraints and expressions as SQL, for <c>pg_get_constraintdef</c> and <c>pg_get_expr</c>.</summary>
internal static class DefinitionText
{
    /// <summary>The name of the pseudo-function whose arguments hold the list of an index's expressions.</summary>
    public const string List = "expressions";

    /// <summary>Returns a relation's quoted, schema-qualified name.</summary>
    public static string NameOf(RelationEntry relation) => $"{Identifiers.Quote(relation.Schema.Name)}.{Identifiers.Quote(relation.Name)}";

    public static string OfConstraint(ConstraintEntry constraint, bool isPretty, EvaluationContext context)
    {
        if (constraint.Check is { } check)
            return $"CHECK ({OfExpression(check.Condition, constraint.Relation, isPretty, context)})"
                + $"{(check.IsNoInherit ? " NO INHERIT" : "")}{(check.IsValidated ? "" : " NOT VALID")}";

        if (constraint.Kind == 'x')
            return IndexText.OfExclusion(constraint.Relation.Table!, constraint.Index!.Index!, isPretty, context);
        string columns = ListOf(constraint.Relation, constraint.Columns);
        return constraint.ForeignKey is { } key ? OfForeignKey(constraint, key, columns, context)
            : IndexText.OfConstraint(constraint.Relation.Table!, constraint.Index!.Index!, columns);
    }

    private static string ListOf(RelationEntry table, IEnumerable<int> numbers) =>
        string.Join(", ", numbers.Select(number => Identifiers.Quote(table.GetColumn(number).Name)));

    private static string OfForeignKey(ConstraintEntry constraint, ForeignKey key, string columns, EvaluationContext context)
    {
        string table = SqlTypes.RegClass.Format.Format(SqlValue.From((long)constraint.Referenced!.Oid), context);
        string only = key.OnDeleteColumns.Count == 0 ? ""
            : $" ({ListOf(constraint.Relation, key.OnDeleteColumns.Select(id => constraint.Relation.FindColumn(id)!.Number))})";
        return string.Concat(
            $"FOREIGN KEY ({columns}) REFERENCES {table}({ListOf(constraint.Referenced, constraint.ReferencedColumns)})",
            key.IsMatchFull ? " MATCH FULL" : "",
            key.OnUpdate == ReferentialAction.NoAction ? "" : $" ON UPDATE {NameOf(key.OnUpdate)}",
            key.OnDelete == ReferentialAction.NoAction ? "" : $" ON DELETE {NameOf(key.OnDelete)}{only}",
            key.Timing == ConstraintTiming.Immediate ? "" : " DEFERRABLE",
            key.Timing == ConstraintTiming.Deferred ? " INITIALLY DEFERRED" : "",
            key.IsValidated ? "" : " NOT VALID");
    }

    public static string NameOf(ReferentialAction action) => action switch
    {
        ReferentialAction.NoAction => "NO ACTION",
        ReferentialAction.SetNull => "SET NULL",
        ReferentialAction.SetDefault => "SET DEFAULT",
        _ => action.ToString().ToUpperInvariant(),
    };

    /// <summary>
    /// Formats an expression. <paramref name="text"/> is a condition, or a default in the form of <see cref="ColumnEntry.Default"/>.
    /// </summary>
    public static string OfExpression(string text, RelationEntry? relation, bool isPretty, EvaluationContext context)
    {
        StackGuard.Check();
        if (StoredSpelling.Read(text) is FunctionCall { Name: { Schema: null, Name: List } } list)
        {
            return string.Join(", ",
                list.Arguments.Select(each => OfExpression(ExpressionText.Write(each.Value), relation, isPretty, context)));
        }

        return OperatorText.QualifyIfUnprinted(StoredExpression.Write(text, relation?.Table, context.Server!.Catalog, isPretty, context),
            StoredSpelling.ToSql(text), relation?.Table, context);
    }
}
