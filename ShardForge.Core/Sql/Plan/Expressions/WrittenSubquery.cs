using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;

namespace ShardForge.Sql.Plan.Expressions;

/// <summary>A subquery as it was written. The same one in the select list and in GROUP BY is planned twice, and has to match.</summary>
/// <param name="scope">The query that it stands in.</param>
/// <param name="form">Its kind, and the operator of ANY or ALL.</param>
/// <param name="query">Its syntax.</param>
/// <param name="operands">The left side of ANY or ALL.</param>
internal sealed class WrittenSubquery(Scope scope, (SubqueryKind Kind, string? Operator) form, Query query, BoundExpression[] operands)
{
    private readonly Scope _scope = scope;
    private readonly (SubqueryKind, string?) _form = form;
    private readonly BoundExpression[] _operands = operands;

    public required bool HasSideEffects { get; init; }

    private (TokenKind Kind, string Text)[] Tokens => field ??=
        [.. Lexer.Read(query.Text.ToString(), parameterNames: null, out _)
            .Select(token => (token.Kind, token.Kind == TokenKind.Error ? query.Text.ToString() : token.Text))];

    public bool Matches(WrittenSubquery other) => _scope == other._scope && _form == other._form && Tokens.Length > 1
        && Tokens.AsSpan().SequenceEqual(other.Tokens) && _operands.Length == other._operands.Length
        && _operands.Zip(other._operands).All(static pair => pair.First.Matches(pair.Second));
}
