using System.Globalization;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>Parses an array literal.</summary>
internal ref struct ArrayParser(string text, SqlType element, int modifier, EvaluationContext context)
{
    private const int DimensionsMax = 6;

    private readonly string _text = text;
    private readonly SqlType _element = element;
    private readonly int _modifier = modifier;
    private readonly EvaluationContext _context = context;
    private readonly List<SqlValue> _elements = [];
    private readonly int[] _lengths = [-1, -1, -1, -1, -1, -1];
    private int _dimensionCount;
    private int _at;

    public SqlArray Parse()
    {
        SkipBlanks();
        List<(int Lower, int Upper)> bounds = ReadBounds();
        if (!Accept('{'))
            throw Malformed("Array value must start with \"{\" or dimension information.");
        ReadLevel(0);
        SkipBlanks();
        if (_at != _text.Length)
            throw Malformed("Junk after closing right brace.");
        if (_elements.Count == 0)
            return SqlArray.Empty(_element);

        int[] lengths = _lengths[.._dimensionCount];
        int[] lowerBounds = new int[_dimensionCount];
        for (int i = 0; i < lowerBounds.Length; i++)
        {
            lowerBounds[i] = bounds.Count == 0 ? 1 : bounds[i].Lower;
            if (bounds.Count > 0 && (bounds.Count != _dimensionCount || bounds[i].Upper - bounds[i].Lower + 1 != lengths[i]))
                throw Malformed("Specified array dimensions do not match array contents.");
        }

        return new SqlArray(_element, lengths, lowerBounds, [.. _elements]);
    }

    /// <summary>Reads the optional explicit bounds, such as <c>[2:3][1:2]=</c>.</summary>
    private List<(int Lower, int Upper)> ReadBounds()
    {
        List<(int, int)> bounds = [];
        while (Accept('['))
        {
            int first = ReadNumber();
            int second = Accept(':') ? ReadNumber() : first;
            bool isSingle = _text[_at - 1] != ':' && first == second && !_text.AsSpan(0, _at).EndsWith($":{second}");
            bounds.Add(isSingle ? (1, first) : (first, second));
            if (!Accept(']') || bounds.Count > DimensionsMax)
                throw Malformed("Missing \"]\" after array dimensions.");
            if (second < first && !isSingle)
                throw new SqlException(SqlState.ArraySubscriptError, "upper bound cannot be less than lower bound");
        }

        if (bounds.Count > 0 && !Accept('='))
            throw Malformed("Missing \"=\" after array dimensions.");
        return bounds;
    }

    private int ReadNumber()
    {
        int start = _at;
        while (_at < _text.Length && (char.IsAsciiDigit(_text[_at]) || (_at == start && _text[_at] is '-' or '+')))
            _at++;
        return int.TryParse(_text.AsSpan(start, _at - start), NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out int value)
            ? value
            : throw Malformed("\"[\" must introduce explicitly-specified array dimensions.");
    }

    /// <summary>Reads one nesting level, from after its opening brace through its closing brace.</summary>
    private void ReadLevel(int dimension)
    {
        if (dimension == DimensionsMax)
            throw new SqlException(SqlState.LimitExceeded,
                $"number of array dimensions ({dimension + 1}) exceeds the maximum allowed ({DimensionsMax})");
        int count = 0;
        if (Accept('}'))
        {
            if (dimension > 0)
                throw Malformed("Unexpected \"}\" character.");
            return;
        }

        do
        {
            Interrupts.Spend(16);
            if (Accept('{'))
                ReadLevel(dimension + 1);
            else
                ReadElement(dimension);
            count++;
        }
        while (Accept(_element.Format.Delimiter));
        if (!Accept('}'))
            throw Malformed(_at == _text.Length ? "Unexpected end of input." : $"Unexpected array element.");
        if (_lengths[dimension] >= 0 && _lengths[dimension] != count)
            throw Malformed("Multidimensional arrays must have sub-arrays with matching dimensions.");
        _lengths[dimension] = count;
    }

    private void ReadElement(int dimension)
    {
        if (_dimensionCount != 0 && _dimensionCount != dimension + 1)
            throw Malformed("Multidimensional arrays must have sub-arrays with matching dimensions.");
        _dimensionCount = dimension + 1;
        StringBuilder value = new();
        bool isQuoted = false;
        int lengthMin = 0;                                // trailing spaces belong to the value only if they are escaped
        while (_at < _text.Length && _text[_at] != '}' && _text[_at] != _element.Format.Delimiter)
        {
            char c = _text[_at++];
            if (c == '"' && !isQuoted && value.ToString().AsSpan().Trim().IsEmpty)
            {
                isQuoted = true;
                value.Clear();
                ReadQuoted(value);
                lengthMin = value.Length;
            }
            else if (c is '"' or '{' || (isQuoted && !Texts.IsSpace(c)))
            {
                throw Malformed($"Unexpected \"{c}\" character.");
            }
            else if (c == '\\')
            {
                value.Append(_at < _text.Length ? _text[_at++] : throw Malformed("Unexpected end of input."));
                lengthMin = value.Length;
            }
            else if (!isQuoted)
            {
                value.Append(c);
            }
        }

        while (value.Length > lengthMin && Texts.IsSpace(value[^1]))
            value.Length--;
        string content = value.ToString();
        if (content.Length == 0 && !isQuoted)
            throw Malformed(_at == _text.Length ? "Unexpected end of input." : $"Unexpected \"{_text[_at]}\" character.");
        bool isNull = !isQuoted && lengthMin == 0 && content.Equals("null", StringComparison.OrdinalIgnoreCase);
        _elements.Add(isNull
            ? SqlValue.Null
            : TypeModifier.Apply(_element, _element.Format.Parse(content, _modifier, _context), _modifier, isExplicit: false));
    }

    private void ReadQuoted(StringBuilder value)
    {
        while (_at < _text.Length && _text[_at] != '"')
        {
            if (_text[_at] == '\\')
                _at++;
            if (_at < _text.Length)
                value.Append(_text[_at++]);
        }

        if (_at++ >= _text.Length)
            throw Malformed("Unexpected end of input.");
    }

    private void SkipBlanks()
    {
        while (_at < _text.Length && Texts.IsSpace(_text[_at]))
            _at++;
    }

    private bool Accept(char c)
    {
        SkipBlanks();
        if (_at == _text.Length || _text[_at] != c)
            return false;
        _at++;
        SkipBlanks();
        return true;
    }

    private readonly SqlException Malformed(string detail) =>
        new(SqlState.InvalidText, $"malformed array literal: \"{_text}\"") { Detail = detail };
}
