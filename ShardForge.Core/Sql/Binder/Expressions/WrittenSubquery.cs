using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// The source form of a subquery. A subquery that is in both the select list and GROUP BY is planned twice, and this form lets the two
/// copies match.
/// </summary>
/// <param name="scope">The scope of the enclosing query.</param>
/// <param name="form">The kind of subquery, and the operator of ANY or ALL.</param>
/// <param name="query">The subquery's syntax tree.</param>
/// <param name="operands">The left side of ANY or ALL.</param>
internal sealed class WrittenSubquery(Scope scope, (SubqueryKind Kind, string? Operator) form, Query query, BoundExpression[] operands)
{
    private readonly Scope _scope = scope;
    private readonly (SubqueryKind, string?) _form = form;
    private readonly BoundExpression[] _operands = operands;

    public Query Query => query;

    public required bool HasSideEffects { get; init; }

    private (TokenKind Kind, string Text)[] Tokens => field ??=
        [.. Lexer.Read(query.Text.ToString(), parameterNames: null, out _)
            .Select(token => (token.Kind, token.Kind == TokenKind.Error ? query.Text.ToString() : token.Text))];

    public bool Matches(WrittenSubquery other) => _scope == other._scope && _form == other._form && Tokens.Length > 1
        && Tokens.AsSpan().SequenceEqual(other.Tokens) && _operands.Length == other._operands.Length
        && _operands.Zip(other._operands).All(static pair => pair.First.Matches(pair.Second));
}
