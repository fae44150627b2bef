using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Indexing;
using ShardForge.Sql.Types.Patterns;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>The tokens of a text are its <see cref="Trigrams"/>, as three bytes each.</summary>
internal sealed class TrigramTokenizer : IndexTokenizer
{
    // Any of a pattern's trigrams may be left out, and more than these exclude hardly any more rows.
    private const int NeededMax = 32;

    public override void AddTokens(SqlValue value, TokenList tokens)
    {
        foreach (int trigram in Trigrams.SetOf(value.Text))
            tokens.Add([(byte)(trigram >> 16), (byte)(trigram >> 8), (byte)trigram]);
    }

    // Under a collation, texts with different trigrams can be equal.
    public override bool Serves(string symbol, SqlType column, SqlType argument) => argument.IsString
        && (symbol is "%" or "%>" or "%>>" or "~~" or "~" || (symbol is "~~*" or "~*" or "=" && IsPlain(column) && IsPlain(argument)));

    public override TokenQuery QueryOf(TokenColumn column, string symbol, SqlValue argument, EvaluationContext context) => (symbol switch
    {
        "=" => Containing(column, $" {argument.Text} "),
        "~~" or "~~*" => TokenQuery.And(PartsOfLike(argument.Text).Take(NeededMax).Select(part => Containing(column, part))),
        "~" or "~*" => new RegexWalk(column).QueryOf(PatternParser.Parse(argument.Text, symbol == "~" ? "" : "i").Root),
        _ => Similar(column, argument.Text, TrigramFunctions.GetThreshold(symbol switch
        {
            "%" => TrigramFunctions.Threshold,
            "%>" => TrigramFunctions.WordThreshold,
            _ => TrigramFunctions.StrictWordThreshold,
        }, context)),
    }).Inexact;

    private static bool IsPlain(SqlType type) => type.Format is Types.Formats.TextFormat;

    private static TokenQuery Has(TokenColumn column, int trigram) =>
        column.Has([(byte)(trigram >> 16), (byte)(trigram >> 8), (byte)trigram]);

    /// <summary>Matches the texts that contain a string. A space in it stands for any boundary of a word.</summary>
    private static TokenQuery Containing(TokenColumn column, string part) =>
        TokenQuery.And(Trigrams.ListOf(part, isPart: true).Distinct().Take(NeededMax).Select(trigram => Has(column, trigram)));

    // No similarity is above the share of the argument's trigrams that the row has.
    private static TokenQuery Similar(TokenColumn column, string text, double threshold)
    {
        TokenQuery[] tokens = Array.ConvertAll(Trigrams.SetOf(text).ToArray(), trigram => Has(column, trigram));
        int needed = 1;
        while (needed <= tokens.Length && (float)needed / tokens.Length < threshold)
            needed++;
        return threshold <= 0 ? TokenQuery.All : TokenQuery.AtLeast(needed, tokens);
    }

    /// <summary>Returns the strings between the wildcards. A pattern that ends in an escape is an error, and gives none.</summary>
    private static List<string> PartsOfLike(string pattern)
    {
        List<string> parts = [];
        StringBuilder part = new(" ");
        for (int i = 0; i < pattern.Length; i++)
        {
            if (pattern[i] is '%' or '_')
            {
                parts.Add(part.ToString());
                part.Clear();
            }
            else if (pattern[i] == '\\' && ++i == pattern.Length)
            {
                return [];
            }
            else
            {
                part.Append(pattern[i]);
            }
        }

        parts.Add(part.Append(' ').ToString());
        return parts;
    }

    /// <summary>Finds the strings that each match of a regular expression contains.</summary>
    /// <remarks>
    /// The walk keeps the few strings with which a match can end so far. Where they become too many or unknown, it notes that one of them
    /// is needed, and starts again. <c>(foo|bar)s.*baz</c> gives <c>(foos or bars) and baz</c>.
    /// </remarks>
    private sealed class RegexWalk(TokenColumn column)
    {
        private const int StringsMax = 16, CharactersMax = 8, StepsMax = 2_000;

        private List<TokenQuery> _needed = [];
        private string[] _strings = [""];
        private int _steps;

        public TokenQuery QueryOf(PatternNode root)
        {
            Visit(root);
            Restart();
            return TokenQuery.And(_needed.Where(static part => !part.IsAll).Take(NeededMax));
        }

        private void Visit(PatternNode node)
        {
            StackGuard.Check();
            switch (++_steps > StepsMax ? null : node)
            {
                case CharacterPattern character when character.Set.TryList(4 * CharactersMax) is { } codes:
                    Append([.. codes.Select(static code => char.ConvertFromUtf32(Trigrams.Normalize(code)))
                        .Distinct(StringComparer.Ordinal)]);
                    break;
                case AnchorPattern anchor:
                    Append([anchor.Holds(Neighbour.Word, Neighbour.Word) ? "" : " "]);
                    break;
                case LookAroundPattern:
                    break;
                case SequencePattern or GroupPattern or RepeatPattern { Min: 1, Max: 1 }:
                    foreach (PatternNode part in node.Parts)
                        Visit(part);
                    break;
                case ChoicePattern:
                    Choose(node.Parts);
                    break;
                case RepeatPattern { Min: 0, Max: 1 }:
                    Choose([node.Parts[0], new SequencePattern([])]);
                    break;
                case RepeatPattern { Min: > 0 }:
                    // The first iteration continues what is before it, and the last is continued by what follows.
                    Visit(node.Parts[0]);
                    Restart();
                    Visit(node.Parts[0]);
                    break;
                default:
                    Restart();
                    break;
            }
        }

        private void Append(string[] characters)
        {
            if (_strings.Length * characters.Length > StringsMax || characters.Length > CharactersMax)
                Restart();
            if (characters.Length <= CharactersMax)
                _strings = [.. _strings.SelectMany(_ => characters, static (before, character) => before + character)];
        }

        private void Choose(IReadOnlyList<PatternNode> branches)
        {
            (List<TokenQuery> outer, string[] before) = (_needed, _strings);
            List<(List<TokenQuery> Needed, string[] Strings)> ends = [];
            foreach (PatternNode branch in branches)
            {
                (_needed, _strings) = ([], before);
                Visit(branch);
                ends.Add((_needed, _strings));
            }

            (_needed, _strings) = (outer, [.. ends.SelectMany(static end => end.Strings).Distinct(StringComparer.Ordinal)]);
            if (_strings.Length <= StringsMax && ends.TrueForAll(static end => end.Needed.Count == 0))
                return;
            _needed.Add(TokenQuery.Or(ends.Select(end => TokenQuery.And([.. end.Needed, AnyOf(end.Strings)]))));
            _strings = [""];
        }

        private void Restart()
        {
            _needed.Add(AnyOf(_strings));
            _strings = [""];
        }

        private TokenQuery AnyOf(string[] strings) => TokenQuery.Or(strings.Select(each => Containing(column, each)));
    }
}
