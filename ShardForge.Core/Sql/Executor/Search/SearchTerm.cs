using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Search;

/// <summary>A condition that an inverted index serves. Its tokens are known once its arguments have been evaluated.</summary>
internal abstract record SearchTerm
{
    public abstract TokenQuery Evaluate(SqlValue[] seed, StatementRun run);
}

/// <summary>The condition <c>value symbol argument</c> or <c>value symbol any (argument)</c>, where the value is a key column.</summary>
internal sealed record OperatorTerm(TokenColumn Column, BoundExpression Value, string Symbol, BoundExpression Argument, bool IsAny)
    : SearchTerm
{
    public override TokenQuery Evaluate(SqlValue[] seed, StatementRun run)
    {
        SqlValue argument = Argument.Evaluate(seed, run);
        return IsAny && !argument.IsNull ? TokenQuery.Or(argument.Array.Elements.Select(QueryOf)) : QueryOf(argument);

        TokenQuery QueryOf(SqlValue value) => value.IsNull ? TokenQuery.None : Column.Tokenizer.QueryOf(Column, Symbol, value, run.Context);
    }
}

/// <summary>An AND or an OR. A null part is a conjunct that the index does not serve.</summary>
internal sealed record LogicTerm(bool IsAnd, SearchTerm?[] Parts) : SearchTerm
{
    public override TokenQuery Evaluate(SqlValue[] seed, StatementRun run)
    {
        StackGuard.Check();
        return TokenQuery.AtLeast(IsAnd ? Parts.Length : 1, Array.ConvertAll(Parts, part => part?.Evaluate(seed, run) ?? TokenQuery.All));
    }
}
