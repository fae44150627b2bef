using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.TextSearch.Analysis;

namespace ShardForge.Sql.Types.TextSearch.Headlines;

/// <summary>Implements <c>ts_headline</c>: chooses the excerpts of a text that show a query best, and marks the matching words.</summary>
internal sealed class Headline
{
    private readonly string _text;
    private readonly HeadlineOptions _options;
    private readonly List<Word> _words = [];
    private readonly List<HeadlineHit> _hits = [];
    private readonly bool[] _isShown;

    /// <summary>A token. One that matches several operands is repeated for each, as in PostgreSQL, where that affects lengths.</summary>
    private readonly record struct Word(TokenType Type, Range Text, bool IsMatch = false, bool IsRepeat = false);

    /// <summary>A run of tokens, with the number of words and of matching words in it.</summary>
    private record struct Excerpt(int First, int Last, int Words, int Matches);

    private Headline(WordReader reader, string text, TsQuery query, HeadlineOptions options)
    {
        (_text, _options) = (text, options);
        TsOperand[] operands = query.Operands;
        string[] lexemes = Array.ConvertAll(operands, static operand => Texts.FromUtf8(operand.Lexeme));
        for (reader.Open(text); reader.MoveNext();)
        {
            int first = _words.Count;
            for (int i = 0; i < operands.Length && !reader.Lexeme.IsEmpty; i++)
            {
                if (operands[i].IsPrefix ? !reader.Lexeme.StartsWith(lexemes[i]) : !reader.Lexeme.SequenceEqual(lexemes[i]))
                    continue;
                _hits.Add(new HeadlineHit(_words.Count, Math.Min(reader.Position, TsVector.PositionMax), i));
                _words.Add(new Word(reader.Type, reader.Token, IsMatch: _words.Count == first, IsRepeat: _words.Count > first));
            }

            if (_words.Count == first)
                _words.Add(new Word(reader.Type, reader.Token));
            Interrupts.Spend(operands.Length);
            Texts.CheckSize(16L * _words.Count);
        }

        _isShown = new bool[_words.Count];
    }

    public static string Create(WordReader reader, string text, TsQuery query, HeadlineOptions options)
    {
        Headline headline = new(reader, text, query, options);
        IEnumerable<(int First, int Last)> covers = new HeadlineCovers(headline._hits).Find(query.Root);
        if (options is { MaxFragments: 0, HighlightsAll: true })
            headline.Show(0, headline._words.Count - 1);
        else if (!(options.MaxFragments == 0 ? headline.ShowBest(covers) : headline.ShowFragments(covers)))
            headline.ShowBeginning();
        return headline.Print();
    }

    private void Show(int first, int last) => _isShown.AsSpan(first, last - first + 1).Fill(true);

    private bool IsWord(int at) => _words[at].Type is not (TokenType.Blank or TokenType.Tag) && !TokenTypes.HasParts(_words[at].Type);

    /// <summary>
    /// Whether an excerpt should not begin or end with a token: punctuation, a number or a short word that does not match.
    /// </summary>
    private bool IsWeak(int at) => !_words[at].IsMatch && (!IsWord(at) || _words[at].Type is TokenType.Scientific or TokenType.Version
        or TokenType.Decimal or TokenType.SignedInteger or TokenType.UnsignedInteger or TokenType.Protocol or TokenType.Entity
        || Encoding.UTF8.GetByteCount(_text.AsSpan(_words[at].Text)) <= _options.ShortWord);

    private void Count(ref Excerpt excerpt, int at, int sign = 1)
    {
        Interrupts.Spend(8);
        excerpt.Words += IsWord(at) ? sign : 0;
        excerpt.Matches += _words[at].IsMatch ? sign : 0;
    }

    /// <summary>Takes the tokens of a range until it has a number of words.</summary>
    private Excerpt Take(int first, int last, int words)
    {
        Excerpt excerpt = new(first, first - 1, 0, 0);
        while (excerpt.Last < last && excerpt.Words < words)
            Count(ref excerpt, ++excerpt.Last);
        return excerpt;
    }

    private void ShowBeginning() => Show(0, Take(0, _words.Count - 1, _options.MinWords).Last);

    // ---- one excerpt

    /// <summary>Prefers an excerpt that has its whole cover, then one with more matches, then one that ends well.</summary>
    private bool ShowBest(IEnumerable<(int First, int Last)> covers)
    {
        (Excerpt Excerpt, (bool, int, bool) Score)? best = null;
        foreach ((int first, int last) in covers)
        {
            Excerpt excerpt = Take(first, last, _options.MaxWords);
            excerpt = excerpt.Words < _options.MaxWords ? Lengthen(excerpt) : Shorten(excerpt, last);
            (bool, int, bool) score = (excerpt.Last >= last, excerpt.Matches, !IsWeak(excerpt.Last));
            if (best is null || score.CompareTo(best.Value.Score) > 0)
                best = (excerpt, score);
        }

        if (best is { Excerpt: var chosen })
            Show(chosen.First, chosen.Last);
        return best is not null;
    }

    private Excerpt Lengthen(Excerpt excerpt)
    {
        while (!IsEnough(excerpt.Last) && excerpt.Last < _words.Count - 1)
            Count(ref excerpt, ++excerpt.Last);
        for (bool isDone = excerpt.Words >= _options.MinWords; !isDone && excerpt.First > 0; isDone = IsEnough(excerpt.First))
            Count(ref excerpt, --excerpt.First);
        return excerpt;

        bool IsEnough(int end) => excerpt.Words >= _options.MaxWords || (excerpt.Words >= _options.MinWords && !IsWeak(end));
    }

    // PostgreSQL begins this at the token after the excerpt, if the cover has one.
    private Excerpt Shorten(Excerpt excerpt, int coverEnd)
    {
        for (int at = Math.Min(excerpt.Last + 1, coverEnd); excerpt.Words > _options.MinWords && IsWeak(at); excerpt.Last = --at)
            Count(ref excerpt, at, sign: -1);
        return excerpt;
    }

    // ---- fragments

    /// <summary>Prefers fragments with more matches, and then shorter ones. Fragments do not overlap.</summary>
    private bool ShowFragments(IEnumerable<(int First, int Last)> covers)
    {
        List<Excerpt> shown = [];
        foreach (Excerpt candidate in covers.SelectMany(Split).OrderBy(static each => (-each.Matches, each.Words)))
        {
            Interrupts.Spend(shown.Count);
            if (shown.Count >= _options.MaxFragments)
                break;
            if (shown.Exists(each => candidate.First <= each.Last && candidate.Last >= each.First))
                continue;
            shown.Add(candidate.Words < _options.MaxWords ? Widen(candidate) : candidate);
            Show(shown[^1].First, shown[^1].Last);
        }

        return shown.Count > 0;
    }

    /// <summary>Splits a cover into fragments of limited length that begin and end with a match.</summary>
    private IEnumerable<Excerpt> Split((int First, int Last) cover)
    {
        for (int first = cover.First; first <= cover.Last;)
        {
            while (first < cover.Last && !_words[first].IsMatch)
                first++;
            Excerpt fragment = Take(first, cover.Last, _options.MaxWords);
            if (++fragment.Last >= cover.Last)
                fragment.Last = cover.Last;
            for (; fragment.Last < cover.Last && fragment.Last > first && !_words[fragment.Last].IsMatch; fragment.Last--)
                fragment.Words -= IsWord(fragment.Last) ? 1 : 0;
            yield return fragment;
            first = fragment.Last + 1;
        }
    }

    /// <summary>Adds context: up to half of the spare words before the fragment, and the rest after it.</summary>
    private Excerpt Widen(Excerpt fragment)
    {
        (int first, int last, int words, _) = fragment;
        while (fragment.First > 0 && fragment.Words - words < (_options.MaxWords - words) / 2 && !IsTaken(fragment.First - 1))
            Count(ref fragment, --fragment.First);
        while (fragment.First < first && IsWeak(fragment.First))
            Count(ref fragment, fragment.First++, sign: -1);
        while (fragment.Last < _words.Count - 1 && fragment.Words < _options.MaxWords && !IsTaken(fragment.Last + 1))
            Count(ref fragment, ++fragment.Last);
        while (fragment.Last > last && IsWeak(fragment.Last))
            fragment.Last--;
        return fragment;

        bool IsTaken(int at) => _isShown[at] && !_words[at].IsRepeat;
    }

    private string Print()
    {
        StringBuilder result = new();
        bool hasFragment = false, isInFragment = false;
        for (int at = 0; at < _words.Count; at++)
        {
            (TokenType type, Range text, bool isMatch, bool isRepeat) = _words[at];
            if (isRepeat)
                continue;
            result.Append(_isShown[at] && hasFragment && !isInFragment ? _options.FragmentDelimiter : "");
            hasFragment |= isInFragment = _isShown[at];
            if (!isInFragment || TokenTypes.HasParts(type))
                continue;
            if (type == TokenType.Tag && !_options.HighlightsAll)
                result.Append(' ');
            else
                result.Append(isMatch ? _options.StartSelection : "").Append(_text.AsSpan(text))
                    .Append(isMatch ? _options.StopSelection : "");
            Texts.CheckGrowth(result);
        }

        return result.ToString();
    }
}
