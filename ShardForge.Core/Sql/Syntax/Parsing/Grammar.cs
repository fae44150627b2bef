using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Holds the parsers for one SQL text. Each handles a part of the language, and reaches the others through this object.</summary>
/// <remarks>
/// Parsing is recursive descent without backtracking. As in PostgreSQL, a syntax error names the first token that no rule allows.
/// </remarks>
internal sealed class Grammar
{
    public Grammar(string text, IReadOnlySet<string>? parameterNames)
    {
        Tokens = new TokenReader(text, parameterNames);
        Options = new OptionParser(Tokens);
        Types = new TypeParser(this);
        Expressions = new ExpressionParser(this);
        Calls = new CallParser(this);
        Queries = new QueryParser(this);
        Sources = new TableSourceParser(this);
        Changes = new DmlParser(this);
        Constraints = new ConstraintParser(this);
        Definitions = new DdlParser(this);
        Alterations = new AlterParser(this);
        Sessions = new SessionParser(this);
        Statements = new StatementParser(this);
    }

    public TokenReader Tokens { get; }

    /// <summary>Whether the text is an expression stored in the catalog.</summary>
    public bool IsStored { get; init; }

    /// <summary>Whether the caller obeys <see cref="ParsedStatement.AsOf"/>. For any other, AS OF SYSTEM TIME is refused.</summary>
    public bool AllowsPast { get; init; }

    public NodeConverter? Converter { get; init; }

    /// <summary>If set, it receives each infix operation, inner ones first.</summary>
    public List<WrittenOperation>? Operations { get; init; }

    /// <summary>Collects the names of relations and CTEs that the text reads or writes, unless it is null.</summary>
    public List<ObjectName>? Relations { get; init; }

    /// <summary>Collects the names of the CTEs that the text defines, unless it is null.</summary>
    public List<string>? CteNames { get; init; }

    public ObjectParser Objects => field ??= new ObjectParser(this);

    public RoutineParser Routines => field ??= new RoutineParser(this);

    public TableSettingParser TableSettings => field ??= new TableSettingParser(this);

    public PartitionParser Partitions => field ??= new PartitionParser(this);

    public GrantParser Grants => field ??= new GrantParser(this);

    public RowRuleParser RowRules => field ??= new RowRuleParser(this);

    public TreeHeight Height { get; } = new(SqlParser.NestingMax);

    public OptionParser Options { get; }

    public TypeParser Types { get; }

    public ExpressionParser Expressions { get; }

    public CallParser Calls { get; }

    public QueryParser Queries { get; }

    public TableSourceParser Sources { get; }

    public DmlParser Changes { get; }

    public ConstraintParser Constraints { get; }

    public DdlParser Definitions { get; }

    public AlterParser Alterations { get; }

    public SessionParser Sessions { get; }

    public StatementParser Statements { get; }
}
