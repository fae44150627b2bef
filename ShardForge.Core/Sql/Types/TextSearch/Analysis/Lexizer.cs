using System.Text;

namespace ShardForge.Sql.Types.TextSearch.Analysis;

/// <summary>What a dictionary makes of a token.</summary>
internal enum Verdict
{
    /// <summary>The token goes to the next dictionary. If none knows it, it does not even take a position.</summary>
    Unknown,

    StopWord,
    Lexeme,

    /// <summary>A filtering dictionary has changed the token, which goes to the next dictionary in its new form.</summary>
    Filtered,
}

/// <summary>The working form of a text search dictionary. It is safe for concurrent use.</summary>
internal abstract class Lexizer
{
    /// <summary>Looks a token up, and leaves a lexeme or the filtered token in <paramref name="result"/>.</summary>
    public abstract Verdict Lexize(ReadOnlySpan<char> token, WordBuffer result);
}

/// <summary>
/// The templates <c>simple</c> and <c>snowball</c>: lower case, then stop words and a stemmer if their languages are given.
/// </summary>
/// <remarks>A language is looked up on first use, so a node that lacks it can still read the catalog and the stored vectors.</remarks>
internal sealed class WordLexizer(string? stopWords, string? stemmer, bool accepts) : Lexizer
{
    private const int StemmedBytesMax = 1_000;

    private Language? _stopWords;
    private Language? _stemmer;

    public override Verdict Lexize(ReadOnlySpan<char> token, WordBuffer result)
    {
        result.SetLowerCase(token);
        if (token.IsEmpty || (stopWords is not null && (_stopWords ??= Language.Get(stopWords)).IsStopWord(result.Span)))
            return Verdict.StopWord;
        if (stemmer is not null && (token.Length <= StemmedBytesMax / 3 || Encoding.UTF8.GetByteCount(token) <= StemmedBytesMax))
            (_stemmer ??= Language.Get(stemmer)).Stem(result);

        // A word that is all suffix stays as it is.
        if (result.Length == 0)
            result.SetLowerCase(token);
        return accepts ? Verdict.Lexeme : Verdict.Unknown;
    }
}
