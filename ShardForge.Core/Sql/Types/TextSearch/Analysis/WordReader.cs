using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.TextSearch.Analysis;

/// <summary>Reads the tokens of a text, and passes each through the dictionaries that a configuration has for its type.</summary>
/// <remarks><paramref name="chains"/> has the dictionaries for each <see cref="TokenType"/>.</remarks>
internal sealed class WordReader(Lexizer[][] chains, EvaluationContext context)
{
    private readonly WordBuffer _lexeme = new();
    private Tokenizer _tokens;

    public TokenType Type => _tokens.Type;

    public Range Token => _tokens.Start.._tokens.End;

    /// <summary>The lexeme of the current token, which is empty if it has none.</summary>
    public ReadOnlySpan<char> Lexeme => _lexeme.Span;

    /// <summary>The number of tokens so far that a dictionary has recognized, including stop words.</summary>
    public int Position { get; private set; }

    public WordReader Open(string text)
    {
        _tokens = new Tokenizer(text);
        return this;
    }

    public bool MoveNext()
    {
        while (_tokens.MoveNext())
        {
            ReadOnlySpan<char> token = _tokens.Token;
            if (token.Length > TsVector.LexemeBytesMax / 3 && Encoding.UTF8.GetByteCount(token) > TsVector.LexemeBytesMax)
            {
                context.Host?.NoticeOnce(SqlState.LimitExceeded, "word is too long to be indexed");
                continue;
            }

            Verdict verdict = Lexize(token);
            Position += verdict == Verdict.Unknown ? 0 : 1;
            if (verdict != Verdict.Lexeme)
                _lexeme.Length = 0;
            return true;
        }

        return false;
    }

    /// <summary>Adds the lexemes of a text to a vector, and returns whether there were any.</summary>
    public bool AddTo(TsVectorBuilder vector, string text)
    {
        bool hasAdded = false;
        for (Open(text); MoveNext();)
        {
            if (Lexeme.IsEmpty)
                continue;
            vector.Add(Lexeme, Position);
            hasAdded = true;
        }

        return hasAdded;
    }

    /// <summary>Leaves a gap, so that no phrase matches across it.</summary>
    public void SkipPosition() => Position++;

    private Verdict Lexize(ReadOnlySpan<char> token)
    {
        foreach (Lexizer dictionary in chains[(int)_tokens.Type])
        {
            Verdict verdict = dictionary.Lexize(token, _lexeme);
            if (verdict == Verdict.Filtered)
                token = _lexeme.ToString();
            else if (verdict != Verdict.Unknown)
                return verdict;
        }

        return Verdict.Unknown;
    }
}
