using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses type names, including those with special syntax such as <c>double precision</c>.</summary>
internal sealed class TypeParser(Grammar grammar)
{
    private readonly TokenReader _tokens = grammar.Tokens;

    /// <summary>Parses a type name with its array suffix, as in <c>int[]</c> or <c>text array</c>.</summary>
    public TypeReference Parse()
    {
        int position = _tokens.Position;
        bool isSetOf = _tokens.Accept("setof");
        TypeReference type = ParseElement(position);
        int dimensions = 0;
        if (_tokens.Accept("array"))
        {
            dimensions = 1;
            if (_tokens.Accept("["))
            {
                _tokens.Integer();
                _tokens.Expect("]");
            }
        }
        else
        {
            while (_tokens.Accept("["))
            {
                if (!_tokens.Is("]"))
                    _tokens.Integer();
                _tokens.Expect("]");
                dimensions++;
            }
        }

        return dimensions == 0 && !isSetOf ? type : type with { ArrayDimensions = dimensions, IsSetOf = isSetOf };
    }

    /// <summary>Returns whether a typed literal such as <c>timestamp '2026-01-01'</c> starts here.</summary>
    /// <remarks>These keywords can also be column names, so the next token decides.</remarks>
    public bool IsTypedLiteral()
    {
        if (_tokens.Current.Kind != TokenKind.Keyword)
            return false;
        Token next = _tokens.Peek();
        return _tokens.Current.Text switch
        {
            "double" => next.Is("precision"),
            "national" => next.Is("character") || next.Is("char"),
            "time" or "timestamp" => next.Kind == TokenKind.String || next.Is("(") || next.Is("with") || next.Is("without"),
            "bit" or "char" or "character" or "nchar" => next.Kind == TokenKind.String || next.Is("(") || next.Is("varying"),
            "bigint" or "boolean" or "dec" or "decimal" or "float" or "int" or "integer" or "interval" or "numeric" or "real" or "smallint"
                or "varchar" =>
                next.Kind == TokenKind.String || next.Is("("),
            _ => false,
        };
    }

    /// <summary>Parses a type name without an array suffix.</summary>
    public TypeReference ParseElement(int position)
    {
        if (_tokens.Current.Kind == TokenKind.Keyword && ParseBuiltIn(position) is { } builtIn)
            return builtIn;

        // A keyword that starts a special expression cannot be a type name unless it is schema-qualified.
        string first = TokenReader.IsFunctionName(_tokens.Current) ? _tokens.Take().Text : throw _tokens.Unexpected();
        ObjectName name = _tokens.QualifiedName(position, first);

        // Only types of other extensions take words, as geometry(Point, 4326) does. A block may name one in a branch that it skips.
        if (_tokens.Is("(") && _tokens.Peek().Kind is TokenKind.String or TokenKind.Identifier)
            throw SqlException.NotSupported("A type modifier that is not an integer", _tokens.Position);
        return new TypeReference(position, name, ParseModifiers(), 0) { IsStored = grammar.IsStored };
    }

    private TypeReference? ParseBuiltIn(int position)
    {
        string word = _tokens.Current.Text;
        switch (word)
        {
            case "int" or "integer":
                return Simple("int4");
            case "smallint":
                return Simple("int2");
            case "bigint":
                return Simple("int8");
            case "real":
                return Simple("float4");
            case "boolean":
                return Simple("bool");
            case "double" when _tokens.Peek().Is("precision"):
                _tokens.Take();
                return Simple("float8");
            case "decimal" or "dec" or "numeric":
                _tokens.Take();
                return TypeReference.BuiltIn(position, "numeric", [.. ParseModifiers()]);
            case "float":
                _tokens.Take();
                return ParseFloat(position);
            case "bit":
                _tokens.Take();
                return _tokens.Accept("varying") ? ParseLength(position, "varbit", null) : ParseLength(position, "bit", 1);
            case "varchar":
                _tokens.Take();
                return ParseLength(position, "varchar", null);
            case "char" or "character" or "nchar" or "national":
                return ParseCharacter(position, word);
            case "time" or "timestamp":
                _tokens.Take();
                return ParseTime(position, word);
            case "interval":
                return ParseInterval(position);
            default:
                return null;
        }

        TypeReference Simple(string name)
        {
            _tokens.Take();
            return TypeReference.BuiltIn(position, name);
        }
    }

    private List<int> ParseModifiers()
    {
        if (!_tokens.Is("("))
            return [];
        return _tokens.ListInBrackets(() =>
        {
            int position = _tokens.Position;
            long value = _tokens.SignedInteger();
            return value is >= int.MinValue and <= int.MaxValue
                ? (int)value
                : throw new SqlException(SqlState.NumberOutOfRange, $"value \"{value}\" is out of range for type integer", position);
        });
    }

    /// <summary>Parses <c>float(p)</c>. The precision is in bits: up to 24 means float4, and up to 53 means float8.</summary>
    private TypeReference ParseFloat(int position)
    {
        if (!_tokens.Accept("("))
            return TypeReference.BuiltIn(position, "float8");
        int at = _tokens.Position;
        int bits = _tokens.Integer();
        _tokens.Expect(")");
        return bits switch
        {
            < 1 => throw new SqlException(SqlState.InvalidParameterValue, "precision for type float must be at least 1 bit", at),
            <= 24 => TypeReference.BuiltIn(position, "float4"),
            <= 53 => TypeReference.BuiltIn(position, "float8"),
            _ => throw new SqlException(SqlState.InvalidParameterValue, "precision for type float must be less than 54 bits", at),
        };
    }

    private TypeReference ParseCharacter(int position, string word)
    {
        _tokens.Take();
        if (word == "national" && !_tokens.Accept("character"))
            _tokens.Expect("char");
        // Without a length, CHAR is one character long, and VARYING has no limit.
        return _tokens.Accept("varying") ? ParseLength(position, "varchar", null) : ParseLength(position, "bpchar", 1);
    }

    private TypeReference ParseLength(int position, string name, int? lengthDefault)
    {
        if (!_tokens.Accept("("))
            return lengthDefault is { } length ? TypeReference.BuiltIn(position, name, length) : TypeReference.BuiltIn(position, name);
        TypeReference type = TypeReference.BuiltIn(position, name, _tokens.Integer());
        _tokens.Expect(")");
        return type;
    }

    private TypeReference ParseTime(int position, string word)
    {
        int? precision = ParsePrecision();
        bool hasZone = _tokens.Is("with", "time");
        if (hasZone || _tokens.Is("without", "time"))
        {
            _tokens.Take();
            _tokens.Expect("time", "zone");
        }

        string name = hasZone ? word + "tz" : word;
        return precision is { } digits ? TypeReference.BuiltIn(position, name, digits) : TypeReference.BuiltIn(position, name);
    }

    /// <summary>Parses an optional precision such as <c>(3)</c>, which is the number of fractional digits of seconds.</summary>
    public int? ParsePrecision()
    {
        if (!_tokens.Accept("("))
            return null;
        int precision = _tokens.Integer();
        _tokens.Expect(")");
        return precision;
    }

    /// <summary>
    /// Parses INTERVAL and its fields. In a literal such as <c>interval '1' day</c> the fields follow the value, and the caller reads them.
    /// </summary>
    private TypeReference ParseInterval(int position)
    {
        _tokens.Take();
        int? precision = ParsePrecision();
        TypeReference type = precision is { } digits
            ? TypeReference.BuiltIn(position, "interval", digits)
            : TypeReference.BuiltIn(position, "interval");
        return precision is null ? ParseIntervalFields(type) : type;
    }

    public TypeReference ParseIntervalFields(TypeReference interval)
    {
        IntervalFields first = FieldOf(_tokens.Current);
        if (first == IntervalFields.All)
            return interval;

        _tokens.Take();
        IntervalFields last = first;
        if (first != IntervalFields.Second && _tokens.Is("to"))
        {
            _tokens.Take();
            last = FieldOf(_tokens.Current);
            // YEAR can only be followed by TO MONTH. DAY, HOUR and MINUTE can be followed by any smaller field.
            bool isAllowed = first == IntervalFields.Year ? last == IntervalFields.Month : first != IntervalFields.Month && last > first;
            if (!isAllowed)
                throw _tokens.Unexpected();
            _tokens.Take();
        }

        IntervalFields fields = first | last;
        if (first >= IntervalFields.Day && last >= IntervalFields.Hour)
        {
            for (IntervalFields field = IntervalFields.Hour; field < last; field = (IntervalFields)((int)field << 1))
                fields |= field > first ? field : IntervalFields.All;
        }

        int? precision = last == IntervalFields.Second ? ParsePrecision() : null;
        return interval with { IntervalFields = fields, Modifiers = precision is { } digits ? [digits] : interval.Modifiers };
    }

    private static IntervalFields FieldOf(Token token) => token.Kind != TokenKind.Keyword ? IntervalFields.All : token.Text switch
    {
        "year" => IntervalFields.Year,
        "month" => IntervalFields.Month,
        "day" => IntervalFields.Day,
        "hour" => IntervalFields.Hour,
        "minute" => IntervalFields.Minute,
        "second" => IntervalFields.Second,
        _ => IntervalFields.All,
    };
}
