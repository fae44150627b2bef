using System.Buffers;
using System.Globalization;
using System.Runtime.InteropServices;
using System.Text;
using ShardForge.Common;

namespace ShardForge.Sql.Syntax;

/// <summary>Prepares the text of a statement for statistics, logs and traces.</summary>
/// <remarks>
/// <c>select * from t where id = -5 order by 1</c> is normalized to <c>select * from t where id = $1 order by 1</c>. Its fingerprint is a
/// hash of the tokens that remain, so it depends neither on the constants nor on spacing, comments and the case of names.
/// </remarks>
internal static class StatementText
{
    private const ulong FnvOffset = 14_695_981_039_346_656_037, FnvPrime = 1_099_511_628_211;

    private static readonly SearchValues<string> s_secretWords =
        SearchValues.Create(["password", "crypt", "hmac"], StringComparison.OrdinalIgnoreCase);

    /// <summary>Returns a hash that is equal on all nodes, and never 0.</summary>
    public static long Fingerprint(ReadOnlySpan<Token> tokens)
    {
        ulong hash = FnvOffset;
        Constants constants = new(tokens);
        for (int i = 0; i < tokens.Length && tokens[i].Kind != TokenKind.End; i++)
        {
            int length = constants.LengthAt(i);
            bool isValue = length > 0 || tokens[i].Kind is TokenKind.Parameter or TokenKind.NamedParameter;
            foreach (char letter in isValue ? "$" : tokens[i].Text)
                hash = unchecked((hash ^ letter) * FnvPrime);
            hash = unchecked(hash * FnvPrime);
            i += Math.Max(length - 1, 0);
        }

        return hash == 0 ? 1 : unchecked((long)hash);
    }

    /// <summary>Normalizes one statement.</summary>
    /// <returns>The text, its fingerprint, and the name of the first table that it reads or changes, or null if there is none.</returns>
    public static (string Text, long Fingerprint, string? Table) Normalize(string text, IReadOnlySet<string>? parameterNames, int lengthMax)
    {
        List<Token> list = Lexer.Read(text, parameterNames, out _, longLists: new());
        ReadOnlySpan<Token> tokens = CollectionsMarshal.AsSpan(list);
        long number = list.Max(static token => token.Kind == TokenKind.Parameter && int.TryParse(token.Text, out int given) ? given : 0);
        StringBuilder normalized = new();
        Constants constants = new(tokens);
        int copied = 0;
        for (int i = 0; i < tokens.Length && normalized.Length <= lengthMax; i++)
        {
            int length = tokens[i].Kind == TokenKind.MoreRows ? 2 : constants.LengthAt(i);
            if (length == 0)
                continue;
            normalized.Append(text, copied, Math.Min(tokens[i].Start - copied, lengthMax + 1));
            if (tokens[i].Kind == TokenKind.MoreRows)
                normalized.Append(" /*, ... */");
            else
                normalized.Append(CultureInfo.InvariantCulture, $"${++number}");
            i += length - 1;
            copied = tokens[i].End;
        }

        if (normalized.Length <= lengthMax)
            normalized.Append(text, copied, Math.Min(text.Length - copied, lengthMax + 1));
        (string, long, string?) result = (ShortText.Cut(normalized.ToString(), lengthMax), Fingerprint(tokens), FindTable(tokens));
        Lexer.Return(list);
        return result;
    }

    /// <summary>Whether the parameters of a text may have a password, a key, or the value of a custom setting.</summary>
    public static bool MayHaveSecrets(string text) => text.AsSpan().ContainsAny(s_secretWords) || CustomSettings.AreComputedIn(text);

    /// <summary>
    /// Shortens a text, and replaces the values that it gives to custom settings. If it mentions the password of a role, <c>crypt</c>,
    /// <c>pgp_sym_encrypt</c> or <c>hmac</c>, all its strings are replaced. A text that was changed also loses its comments.
    /// </summary>
    /// <remarks>That covers CREATE ROLE also inside a DO block, whose whole body is a string.</remarks>
    public static string WithoutPasswords(string whole, int lengthMax)
    {
        string text = ShortText.Cut(whole, lengthMax);
        bool hidesConstants = CustomSettings.AreComputedIn(whole);
        bool hidesStrings = hidesConstants || whole.AsSpan().ContainsAny(s_secretWords);
        if (!hidesStrings && !text.Contains("set", StringComparison.OrdinalIgnoreCase))
            return text;
        List<Token> tokens = Lexer.Read(text, parameterNames: null, out _);
        HashSet<int> values = CustomSettings.FindValues(tokens);
        StringBuilder redacted = new();
        int copied = 0;
        for (int i = 0; i < tokens.Count && (hidesStrings || values.Count > 0); i++)
        {
            Token token = tokens[i];
            if (token.Start < copied)
                continue;
            AppendGap(token.Start);

            // A text that was cut may end inside a string, which is an error token.
            bool isHidden = values.Contains(i) || token.Kind switch
            {
                TokenKind.String => hidesStrings && !CustomSettings.IsNameAt(tokens, i),
                TokenKind.Error => true,
                TokenKind.Integer or TokenKind.Decimal or TokenKind.BitString or TokenKind.HexString => hidesConstants,
                _ => false,
            };
            redacted.Append(isHidden ? "'***'" : text.AsSpan(token.Start..token.End));
            copied = token.End;
        }

        Lexer.Return(tokens);
        if (!hidesStrings && values.Count == 0)
            return text;
        AppendGap(text.Length);
        return ShortText.Cut(redacted.ToString(), lengthMax);

        // What lies between two tokens is white space and comments.
        void AppendGap(int end) => redacted.Append(text.AsSpan(copied..end).IsWhiteSpace() ? text.AsSpan(copied..end) : " /***/ ");
    }

    private static string? FindTable(ReadOnlySpan<Token> tokens)
    {
        for (int i = 0, depth = 0; i < tokens.Length - 2; i++)
        {
            depth += tokens[i].Is("(") ? 1 : tokens[i].Is(")") ? -1 : 0;
            bool isBeforeTable = tokens[i].Is("into")
                || (i == 0 ? tokens[i].Is("update") : tokens[i].Is("from") && !tokens[i - 1].Is("distinct"));
            if (depth == 0 && isBeforeTable
                && tokens[i + 1].Kind is TokenKind.Identifier or TokenKind.QuotedIdentifier or TokenKind.Keyword)
                return tokens[i + 2].Is(".") ? $"{tokens[i + 1].Text}.{tokens[i + 3].Text}" : tokens[i + 1].Text;
        }

        return null;
    }

    /// <summary>Finds the constants of a statement. It must be asked about the tokens in their order.</summary>
    private ref struct Constants(ReadOnlySpan<Token> tokens)
    {
        private readonly ReadOnlySpan<Token> _tokens = tokens;

        // The numbers of DDL are part of what it defines, as in varchar(20).
        private readonly bool _keepsNumbers = tokens[0].Is("create") || tokens[0].Is("alter");
        private int _depth;
        private int _depthOfByList = -1;

        /// <summary>Returns the number of tokens of the constant that starts at a token, or 0 if none does.</summary>
        public int LengthAt(int i)
        {
            Token token = _tokens[i];
            switch (token.Kind)
            {
                case TokenKind.String or TokenKind.BitString or TokenKind.HexString:
                    return 1;
                case TokenKind.Integer or TokenKind.Decimal:
                    bool isPosition = _depth == _depthOfByList && (_tokens[i - 1].Is("by") || _tokens[i - 1].Is(","));
                    return _keepsNumbers || isPosition ? 0 : 1;
                case TokenKind.Keyword:
                    if (token.Text is "by" or "select" or "returning" or "set")
                        _depthOfByList = token.Text == "by" ? _depth : -1;
                    return 0;
                case TokenKind.Symbol when token.Text == "-":
                    return !_keepsNumbers && i > 0 && i + 1 < _tokens.Length && ExpectsOperand(_tokens[i - 1])
                        && _tokens[i + 1].Kind is TokenKind.Integer or TokenKind.Decimal ? 2 : 0;
                case TokenKind.Symbol:
                    _depth += token.Text is "(" or "[" ? 1 : token.Text is ")" or "]" ? -1 : 0;
                    _depthOfByList = _depth < _depthOfByList ? -1 : _depthOfByList;
                    return 0;
                default:
                    return 0;
            }
        }

        private static bool ExpectsOperand(Token token) => token.Kind == TokenKind.Symbol ? token.Text is not (")" or "]")
            : token.Kind == TokenKind.Keyword && token.Text is "select" or "and" or "or" or "between" or "when" or "then" or "else";
    }
}
