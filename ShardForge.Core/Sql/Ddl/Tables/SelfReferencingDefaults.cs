using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>
/// Defers the defaults that refer to the table being created or to one of its sequences, such as <c>'O-' || currval('orders_id_seq')</c>.
/// They can only be bound once those objects exist.
/// </summary>
internal static class SelfReferencingDefaults
{
    /// <returns>The statement without such defaults. The actions in <paramref name="later"/> set them afterwards.</returns>
    public static CreateTable TakeOut(CreateTable create, out AlterAction[] later)
    {
        later = [.. create.Columns.SelectMany(column => column.Constraints.OfType<DefaultConstraint>().Where(IsOwn)
            .Select(own => new SetColumnDefault(own.Position, column.Name, own.Value)))];
        return later.Length == 0 ? create : create with
        {
            Columns = [.. create.Columns.Select(column =>
                column with { Constraints = [.. column.Constraints.Where(each => each is not DefaultConstraint own || !IsOwn(own))] })],
        };

        bool IsOwn(DefaultConstraint rule) => Lexer.Read(ExpressionText.Write(rule.Value), null, out _)
            .Exists(token => token.Kind == TokenKind.String && IsOwnName(token.Text.Split('.')[^1].Trim('"')));

        bool IsOwnName(string name) => name.Equals(create.Name.Name, StringComparison.OrdinalIgnoreCase)
            || (name.StartsWith($"{create.Name.Name}_", StringComparison.OrdinalIgnoreCase)
                && name.EndsWith("_seq", StringComparison.OrdinalIgnoreCase));
    }
}
