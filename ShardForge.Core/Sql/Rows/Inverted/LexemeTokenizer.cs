using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>The tokens of a tsvector are its lexemes. An entry also holds the positions, so a search can rank a row without it.</summary>
internal sealed class LexemeTokenizer : IndexTokenizer
{
    public override void AddTokens(SqlValue value, TokenList tokens)
    {
        TsVector vector = new(value.Bytes);
        for (int i = 0; i < vector.Count; i++)
            tokens.Add(vector.LexemeAt(i), vector.PositionBytesAt(i));
    }

    public override bool Serves(string symbol, SqlType column, SqlType argument) => symbol is "@@" or "@@@";

    public override TokenQuery QueryOf(TokenColumn column, string symbol, SqlValue argument, EvaluationContext context) =>
        TsQuery.Of(argument).Root is { } root ? QueryOf(column, root) : TokenQuery.None;

    private static TokenQuery QueryOf(TokenColumn column, TsNode node)
    {
        node.CheckStack();
        if (node is TsOperand operand)
        {
            TokenQuery token = operand.IsPrefix ? column.HasPrefix(operand.Lexeme) : column.Has(operand.Lexeme);
            return operand.Weights == 0 ? token : token.Inexact;
        }

        if (node is not TsBinary binary)
            return TokenQuery.All;
        TokenQuery both =
            TokenQuery.AtLeast(binary.Operator == TsOperator.Or ? 1 : 2, [QueryOf(column, binary.Left), QueryOf(column, binary.Right)]);
        return binary.Operator == TsOperator.Phrase ? both.Inexact : both;
    }
}
