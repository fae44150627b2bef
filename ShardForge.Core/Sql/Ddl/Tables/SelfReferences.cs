using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>
/// Defers the defaults and CHECK constraints that refer to the table being created or to one of its sequences, such as
/// <c>'O-' || currval('orders_id_seq')</c>. They can only be bound once those objects exist.
/// </summary>
internal static class SelfReferences
{
    /// <returns>The statement without such clauses. The actions in <paramref name="later"/> add them afterwards.</returns>
    public static CreateTable TakeOut(CreateTable create, out AlterAction[] later)
    {
        later = [.. create.Columns.SelectMany(column => column.Constraints.Where(IsOwn).Select(own => ActionOf(own, column.Name))),
            .. create.Constraints.Where(IsOwn).Select(static own => new AddConstraint(own.Position, own))];
        return later.Length == 0 ? create : create with
        {
            Columns = [.. create.Columns.Select(column =>
                column with { Constraints = [.. column.Constraints.Where(each => !IsOwn(each))] })],
            Constraints = [.. create.Constraints.Where(each => !IsOwn(each))],
        };

        bool IsOwn(Constraint rule)
        {
            if (((rule as DefaultConstraint)?.Value ?? (rule as CheckConstraint)?.Condition) is not { } value)
                return false;

            // A check such as kind in ('orders', 'offers') does not mean the table.
            List<Token> tokens = Lexer.Read(ExpressionText.Write(value), null, out _);
            bool mayNameTable = rule is DefaultConstraint || tokens.Exists(static token => token.Text is "regclass");
            return NamesIn(tokens).Any(
                name => IsOwnSequence(name) || (mayNameTable && name.Equals(create.Name.Name, StringComparison.OrdinalIgnoreCase)));
        }

        bool IsOwnSequence(string name) => name.StartsWith($"{create.Name.Name}_", StringComparison.OrdinalIgnoreCase)
            && name.EndsWith("_seq", StringComparison.OrdinalIgnoreCase);
    }

    /// <summary>Refuses ADD COLUMN with a check on the column's own sequence, which would have to run as each row is numbered.</summary>
    public static void RefuseChecks(ColumnDefinition column, string sequence)
    {
        if (column.Constraints.OfType<CheckConstraint>().FirstOrDefault(check =>
            NamesIn(Lexer.Read(ExpressionText.Write(check.Condition), null, out _)).Contains(sequence, StringComparer.Ordinal)) is { } own)
        {
            throw SqlException.NotSupported("ADD COLUMN with a CHECK that names the column's own sequence", own.Position);
        }
    }

    private static IEnumerable<string> NamesIn(List<Token> tokens) =>
        tokens.Where(static token => token.Kind == TokenKind.String).Select(static token => token.Text.Split('.')[^1].Trim('"'));

    private static AlterAction ActionOf(Constraint rule, string column) => rule is DefaultConstraint @default
        ? new SetColumnDefault(rule.Position, column, @default.Value) : new AddConstraint(rule.Position, rule);
}
