using System.Globalization;
using System.IO.Hashing;
using System.Runtime.InteropServices;
using System.Text;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Session.Monitoring;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>A text as the client sent it, and the template with parameters that runs in its place.</summary>
internal sealed record TemplatedText(string Sent, PreparedText Template, StatementParameter[] Values, StatementShape Shape)
{
    /// <summary>Whether the parameters mean what the literals do. An interval literal is read with the fields of its column.</summary>
    public static bool IsExact(StatementPlan plan) =>
        !Array.Exists(plan.ParameterTypes, static type => type.Contains(static part => part.Base == SqlTypes.Interval));

    /// <summary>Returns the same error with the position of the invalid literal, or null if no literal has caused it.</summary>
    public SqlException? Locate(Exception error, SqlSession session)
    {
        if (error is not SqlException { Position: 0, SqlState: not SqlState.UniqueViolation } failure
            || session.Context.Server is not { } server)
        {
            return null;
        }

        try
        {
            StatementPlan.Create(SqlParser.Parse(Sent)[0].Statement, server.Catalog, session.Context, new ParameterTable([], names: null));
            return null;
        }
        catch (SqlException located)
        {
            return located.SqlState == failure.SqlState ? located : null;
        }
    }
}

/// <summary>Lets the texts <c>insert into t values (1, 'a')</c> and <c>… (2, 'b')</c> share a plan (auto-parameterization).</summary>
/// <remarks>
/// <para>Applies when: this node has often seen the text with other numbers and strings as whole items of its short VALUES list, as from a
/// driver that interpolates parameters. The switch is that of <c>literal_rows</c>.</para>
/// <para>Saves: parsing and planning. The statement also gets the fast paths of a cached plan.</para>
/// <para>Correct because: such a literal and a parameter get the same type and the same cast, and their values do not change the plan.
/// </para>
/// <para>Falls back when: the template cannot be planned, or has an interval. The text is then planned as it was sent, which also gives
/// an error its position. Nothing has been done by then.</para>
/// </remarks>
internal sealed class InsertTemplates
{
    private const int TextLengthMax = 16_384, RowsMax = 15, ValuesMax = 1_024, SightingsMin = 32;

    // A template must not get the fast path of a client's prepared statement, which may have an interval.
    private const string Mark = "/* literals */ ";

    // By the hash of a template. Collisions and races only make a template be used earlier or later.
    private readonly byte[] _sightings = new byte[4_096];

    /// <returns>Null if the text has to be parsed as it is.</returns>
    public TemplatedText? Find(string text, SqlSession session, CancellationToken cancellationToken)
    {
        if (text.Length > TextLengthMax || !text.AsSpan().TrimStart().StartsWith("insert", StringComparison.OrdinalIgnoreCase)
            || session.Settings.View.DisabledFastPaths.HasAny(FastPaths.LiteralRows))
        {
            return null;
        }

        List<Token> tokens = Lexer.Read(text, parameterNames: null, out SqlException? error);
        (string Text, StatementParameter[] Values)? cut = error is null ? CutLiterals(text, CollectionsMarshal.AsSpan(tokens)) : null;
        Range statement = tokens[0].Start..tokens.FindLast(static token => token.Kind != TokenKind.End && !token.Is(";")).End;
        Lexer.Return(tokens);
        if (cut is not (string template, StatementParameter[] values) || !IsFrequent(template))
            return null;
        try
        {
            PreparedText parsed = session.Parse(template, parameterNames: null, cancellationToken);
            return parsed.Statements is [{ Statement: Insert { From: null } insert } only] && InsertPlanner.FindValues(insert) is not null
                && insert.Columns.All(static target => target.Path is ColumnReference)
                ? new(text, parsed, values, new(only with { Text = text[statement], Surrounded = text.AsMemory() }, parameterNames: null))
                : null;
        }
        catch (SqlException)
        {
            return null;
        }
    }

    private bool IsFrequent(string template)
    {
        ref byte count = ref _sightings[XxHash3.HashToUInt64(MemoryMarshal.AsBytes(template.AsSpan())) % (ulong)_sightings.Length];
        return count >= SightingsMin || ++count >= SightingsMin;
    }

    private static (string Text, StatementParameter[] Values)? CutLiterals(string text, ReadOnlySpan<Token> tokens)
    {
        (StringBuilder template, List<StatementParameter> values) = (new(Mark, Mark.Length + text.Length), []);
        (int depth, int rows, int copied, bool isInList) = (0, 0, 0, false);
        for (int i = 0; tokens[i].Kind != TokenKind.End; i++)
        {
            Token token = tokens[i];
            if (token.Kind == TokenKind.Parameter || (token.Is(";") && tokens[i + 1].Kind != TokenKind.End))
                return null;
            if (depth == 0 && !token.Is("(") && !token.Is(","))
                isInList = rows == 0 && token.Is("values");
            rows += depth == 0 && isInList && token.Is("(") ? 1 : 0;
            depth += token.Is("(") || token.Is("[") ? 1 : token.Is(")") || token.Is("]") ? -1 : 0;
            if (!isInList || depth != 1 || !(token.Is("(") || token.Is(",")))
                continue;
            int last = tokens[i + 1].Is("-") ? i + 2 : i + 1;
            if (ValueOf(tokens[last], isNegated: last > i + 1) is not { } value || !(tokens[last + 1].Is(",") || tokens[last + 1].Is(")")))
                continue;
            values.Add(value);
            template.Append(text, copied, tokens[i + 1].Start - copied).Append('$').Append(values.Count);
            (copied, i) = (tokens[last].End, last);
        }

        return values.Count is > 0 and <= ValuesMax && rows <= RowsMax
            ? (template.Append(text, copied, text.Length - copied).ToString(), [.. values]) : null;
    }

    // A number has the type that the binder gives to its literal.
    private static StatementParameter? ValueOf(Token token, bool isNegated)
    {
        if (token.Kind is not (TokenKind.Integer or TokenKind.Decimal))
            return token.Kind == TokenKind.String && !isNegated ? new(SqlTypes.Unknown, SqlValue.From(token.Text)) : null;
        string number = isNegated ? $"-{token.Text}" : token.Text;
        return long.TryParse(number, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out long whole)
            ? new(whole is >= int.MinValue and <= int.MaxValue ? SqlTypes.Int4 : SqlTypes.Int8, SqlValue.From(whole))
            : new(SqlTypes.Numeric, SqlValue.From(number)) { IsText = true };
    }
}
