using System.Globalization;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Patterns;

namespace ShardForge.Sql.Types.JsonPaths;

/// <summary>Parses a SQL/JSON path (the <c>jsonpath</c> type) by recursive descent: <c>strict $.a[*] ? (@.price > 5).name</c>.</summary>
/// <remarks><code>
/// expression  term (+ - term)                      condition   both (|| both)        both  test (&amp;&amp; test)
/// term        signed (* / % signed)                test        ! (condition)   exists (expression)   expression == expression   …
/// signed      + - signed, or a value with steps    step        .key .* .** [0 to last] .method() ? (condition)
/// </code></remarks>
internal sealed class PathParser
{
    private const int DepthMax = 500;

    private readonly string _text;
    private readonly List<PathToken> _tokens;
    private int _at;
    private int _depth;
    private int _filterDepth;
    private int _subscriptDepth;

    private PathParser(string text)
    {
        _text = text;
        _tokens = new PathLexer(text).ReadAll();
    }

    /// <exception cref="SqlException">The text is empty (22P02) or has a syntax error (42601).</exception>
    public static PathExpression Parse(string text)
    {
        PathParser parser = new(text);

        // The evaluator recurses once per operator and per step, so the token count is limited as well as the nesting depth.
        if (parser._tokens.Count > 2 * DepthMax)
            throw StackGuard.TooDeep();
        if (parser._tokens.Count == 1)
            throw new SqlException(SqlState.InvalidText, $"invalid input syntax for type jsonpath: \"{text}\"");
        bool isStrict = parser.Accept("strict");
        if (!isStrict)
            parser.Accept("lax");
        PathNode body = parser.ReadCondition();
        return parser.Next.Kind == PathTokenKind.End ? new PathExpression(isStrict, body) : throw parser.Unexpected();
    }

    // ---- tokens

    private PathToken Next => _tokens[_at];

    private bool Accept(string text)
    {
        if (!Next.Is(text))
            return false;
        _at++;
        return true;
    }

    private void Expect(string text)
    {
        if (!Accept(text))
            throw Unexpected();
    }

    private SqlException Unexpected() => new(SqlState.SyntaxError, Next.Kind == PathTokenKind.End
        ? "syntax error at end of jsonpath input" : $"syntax error at or near \"{Next.Text}\" of jsonpath input")
    { Detail = _text };

    // ---- conditions

    private PathNode ReadCondition()
    {
        if (++_depth > DepthMax)
            throw new SqlException(SqlState.StatementTooComplex, "stack depth limit exceeded");
        PathNode left = ReadBoth();
        while (Next.Is("||"))
            left = new PathLogic(IsAnd: false, ToPredicate(left), ToPredicate(ReadNext(ReadBoth)));
        _depth--;
        return left;
    }

    private PathNode ReadBoth()
    {
        PathNode left = ReadTest();
        while (Next.Is("&&"))
            left = new PathLogic(IsAnd: true, ToPredicate(left), ToPredicate(ReadNext(ReadTest)));
        return left;
    }

    private PathNode ReadNext(Func<PathNode> read)
    {
        _at++;
        return read();
    }

    private PathPredicate ToPredicate(PathNode node) => node as PathPredicate ?? throw Unexpected();

    private PathNode ReadTest()
    {
        StackGuard.Check();
        if (Accept("!"))
        {
            PathNode operand = Next.Is("exists") ? ReadTest() : ReadInBrackets();
            return new PathNot(ToPredicate(operand));
        }

        PathNode left = ReadSum();
        if (Next.Kind == PathTokenKind.Symbol && Next.Text is "==" or "!=" or "<" or "<=" or ">" or ">=" or "=")
        {
            string symbol = Next.Text == "=" ? "==" : Next.Text;
            return new PathComparison(symbol, ToValue(left), ToValue(ReadNext(ReadSum)));
        }

        if (Accept("starts"))
        {
            Expect("with");
            PathToken start = Next;
            _at++;
            return new PathStartsWith(ToValue(left), start.Kind switch
            {
                PathTokenKind.String => new PathLiteral(new JsonString(start.Text)),
                PathTokenKind.Variable => new PathVariable(start.Text),
                _ => throw Unexpected(),
            });
        }

        return Accept("like_regex") ? ReadLikeRegex(ToValue(left)) : left;
    }

    private PathNode ToValue(PathNode node) => node is PathPredicate ? throw Unexpected() : node;

    private PathNode ReadInBrackets()
    {
        Expect("(");
        PathNode node = ReadCondition();
        Expect(")");
        return node;
    }

    private PathLikeRegex ReadLikeRegex(PathNode operand)
    {
        string pattern = ReadString();
        string flags = Accept("flag") ? ReadString() : "";
        foreach (char flag in flags)
        {
            if (flag is not ('i' or 's' or 'm' or 'x' or 'q'))
            {
                throw new SqlException(SqlState.SyntaxError, "invalid input syntax for type jsonpath")
                {
                    Detail = $"Unrecognized flag character \"{flag}\" in LIKE_REGEX predicate.",
                };
            }
        }

        if (flags.Contains('x', StringComparison.Ordinal) && !flags.Contains('q', StringComparison.Ordinal))
            throw new SqlException(SqlState.FeatureNotSupported, "XQuery \"x\" flag (expanded regular expressions) is not implemented");
        PathLikeRegex like = new(operand, pattern, flags);
        RegularExpression.Compile(pattern, like.Options);
        return like;
    }

    private string ReadString()
    {
        PathToken token = Next;
        if (token.Kind != PathTokenKind.String)
            throw Unexpected();
        _at++;
        return token.Text;
    }

    // ---- values

    private PathNode ReadSum()
    {
        PathNode left = ReadProduct();
        while (Next.Kind == PathTokenKind.Symbol && Next.Text is "+" or "-")
            left = new PathArithmetic(Next.Text[0], ToValue(left), ToValue(ReadNext(ReadProduct)));
        return left;
    }

    private PathNode ReadProduct()
    {
        PathNode left = ReadSigned();
        while (Next.Kind == PathTokenKind.Symbol && Next.Text is "*" or "/" or "%")
            left = new PathArithmetic(Next.Text[0], ToValue(left), ToValue(ReadNext(ReadSigned)));
        return left;
    }

    private PathNode ReadSigned()
    {
        StackGuard.Check();
        if (Next.Kind != PathTokenKind.Symbol || Next.Text is not ("+" or "-"))
            return ReadSteps(ReadPrimary());
        char sign = Next.Text[0];
        PathNode operand = ToValue(ReadNext(ReadSigned));

        // Fold the sign into a numeric literal.
        return operand is PathLiteral { Value: JsonNumber number }
            ? new PathLiteral(sign == '-' ? new JsonNumber(-number.Value) : number) : new PathSign(sign, operand);
    }

    private PathNode ReadPrimary()
    {
        PathToken token = Next;
        if (token.Is("("))
        {
            PathNode inner = ReadInBrackets();
            if (inner is not PathPredicate predicate || !Accept("is"))
                return inner;
            Expect("unknown");
            return new PathIsUnknown(predicate);
        }

        _at++;
        return (token.Kind, token.Text) switch
        {
            (PathTokenKind.Variable, var name) => new PathVariable(name),
            (PathTokenKind.String, var value) => new PathLiteral(new JsonString(value)),
            (PathTokenKind.Number, var number) => new PathLiteral(new JsonNumber(NumericText.Parse(number))),
            (PathTokenKind.Symbol, "$") => new PathRoot(),
            (PathTokenKind.Symbol, "@") => _filterDepth > 0
                ? new PathCurrent() : throw new SqlException(SqlState.SyntaxError, "@ is not allowed in root expressions"),
            (PathTokenKind.Word, "last") => _subscriptDepth > 0
                ? new PathLast() : throw new SqlException(SqlState.SyntaxError, "LAST is allowed only in array subscripts"),
            (PathTokenKind.Word, "null") => new PathLiteral(JsonValue.Null),
            (PathTokenKind.Word, "true") => new PathLiteral(JsonValue.True),
            (PathTokenKind.Word, "false") => new PathLiteral(JsonValue.False),
            (PathTokenKind.Word, "exists") => new PathExists(ToValue(ReadInBrackets())),
            _ => throw Back().Unexpected(),
        };
    }

    private PathParser Back()
    {
        _at--;
        return this;
    }

    // ---- steps

    private PathNode ReadSteps(PathNode source)
    {
        while (true)
        {
            if (Accept("?"))
            {
                _filterDepth++;
                PathNode condition = ReadInBrackets();
                _filterDepth--;
                source = new FilterStep(source, ToPredicate(condition));
            }
            else if (Accept("["))
            {
                source = ReadSubscripts(source);
            }
            else if (Accept("."))
            {
                source = ReadMember(source);
            }
            else
            {
                return source;
            }
        }
    }

    private PathStep ReadSubscripts(PathNode source)
    {
        if (Accept("*"))
        {
            Expect("]");
            return new AllElementsStep(source);
        }

        _subscriptDepth++;
        List<PathSubscript> subscripts = [];
        do
        {
            PathNode first = ToValue(ReadSum());
            subscripts.Add(new PathSubscript(first, Accept("to") ? ToValue(ReadSum()) : null));
        }
        while (Accept(","));
        _subscriptDepth--;
        Expect("]");
        return new ElementsStep(source, subscripts);
    }

    private PathStep ReadMember(PathNode source)
    {
        if (Accept("*"))
            return new MemberStep(source, null);
        if (Accept("**"))
            return ReadLevels(source);
        PathToken key = Next;
        if (key.Kind is not (PathTokenKind.Word or PathTokenKind.String))
            throw Unexpected();
        _at++;
        if (key.Kind == PathTokenKind.String || !Next.Is("("))
            return new MemberStep(source, key.Text);
        if (key.Text is "bigint" or "boolean" or "date" or "decimal" or "integer" or "number" or "string" or "time" or "time_tz"
            or "timestamp" or "timestamp_tz")
        {
            throw SqlException.NotSupported($"The jsonpath method {key.Text}()");
        }

        if (key.Text is not ("type" or "size" or "double" or "ceiling" or "floor" or "abs" or "keyvalue" or "datetime"))
            throw Unexpected();
        _at++;
        string? argument = key.Text == "datetime" && Next.Kind == PathTokenKind.String ? ReadString() : null;
        Expect(")");
        return new MethodStep(source, key.Text, argument);
    }

    private DescendantsStep ReadLevels(PathNode source)
    {
        if (!Accept("{"))
            return new DescendantsStep(source, 0, DescendantsStep.LeavesOnly);
        int first = ReadLevel();
        int last = Accept("to") ? ReadLevel() : first;
        Expect("}");
        return new DescendantsStep(source, first, last);
    }

    private int ReadLevel()
    {
        if (Accept("last"))
            return DescendantsStep.LeavesOnly;
        if (Next.Kind != PathTokenKind.Number || !int.TryParse(Next.Text, NumberStyles.None, CultureInfo.InvariantCulture, out int level))
            throw Unexpected();
        _at++;
        return level;
    }
}
