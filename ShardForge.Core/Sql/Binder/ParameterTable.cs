using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Contrib;

namespace ShardForge.Sql.Binder;

/// <summary>A statement's parameters and their types, which are either given by the client or inferred from context.</summary>
/// <remarks>
/// <paramref name="types"/> has the types of $1, $2 and so on, with <see cref="SqlTypes.Unknown"/> for a type to infer. The statement may
/// use more parameters than are given. <paramref name="names"/> maps named parameters to their numbers, and is null if there are none.
/// </remarks>
internal sealed class ParameterTable(IReadOnlyList<SqlType> types, IReadOnlyDictionary<string, int>? names)
{
    private const int CountMax = 65_535;

    private readonly List<SqlType> _types = [.. types];
    private readonly List<int> _inferred = [];
    private HashSet<int>? _premature;

    public IReadOnlyList<SqlType> Types => _types;

    /// <summary>Whether the values have not been checked against their domains, as those from a client have not.</summary>
    public bool AreUnchecked { get; init; }

    /// <summary>The number of types that have been inferred so far, as a mark for <see cref="BindEarlier"/>.</summary>
    public int InferredCount => _inferred.Count;

    /// <summary>Whether a clause has met a parameter that would still have been untyped in PostgreSQL.</summary>
    public bool IsOutOfOrder { get; private set; }

    /// <summary>Whether such a clause infers the type anew. The clauses may then disagree, so the plan must not be run.</summary>
    public bool IsTrial { get; private init; }

    /// <summary>The expressions that replace the parameters of an inlined function, or null.</summary>
    public IReadOnlyList<BoundExpression>? Arguments { get; init; }

    public VariableNames? Variables => names as VariableNames;

    /// <summary>Replaces the templates of extensions' types, which in-process callers pass, with the types of a catalog.</summary>
    public void ResolveTemplates(CatalogImage catalog)
    {
        for (int i = 0; i < _types.Count; i++)
        {
            if (_types[i] is not { IsUserDefined: true, Template: null, Oid: < Oids.FirstUserOid } template
                || BuiltInExtensions.FindType(template.Oid) is null)
                continue;
            string extension = BuiltInExtensions.OwnerOfType((template.Element ?? template).Name).Name;
            _types[i] = catalog.Extensions.Find(extension) is not null ? catalog.Extensions.TypeOf(template)
                : throw new SqlException(SqlState.UndefinedObject, $"type \"{template}\" of parameter ${i + 1} does not exist")
                {
                    Hint = $"Run CREATE EXTENSION {extension}.",
                };
        }
    }

    /// <summary>Returns a parameter's type. <paramref name="number"/> is one-based.</summary>
    public SqlType TypeOf(int number, int position)
    {
        if (number < 1 || number > (Variables is null ? CountMax : _types.Count))
            throw new SqlException(SqlState.UndefinedParameter, $"there is no parameter ${number}", position);
        while (_types.Count < number)
            _types.Add(SqlTypes.Unknown);
        IsOutOfOrder |= _premature?.Contains(number - 1) == true;
        return _types[number - 1];
    }

    /// <summary>
    /// Resolves the parameters of type <c>void</c> that JDBC sends for OUT parameters. A function's call leaves them out. A procedure's
    /// has its OUT arguments, so their types are inferred.
    /// </summary>
    public FunctionCall ResolveVoid(FunctionCall call)
    {
        if (Variables is not null || call.Arguments.All(each => IndexOfVoid(each) < 0))
            return call;
        if (!call.IsProcedure)
            return call with { Arguments = [.. call.Arguments.Where(each => IndexOfVoid(each) < 0)] };
        foreach (int index in call.Arguments.Select(IndexOfVoid).Where(static index => index >= 0))
            _types[index] = SqlTypes.Unknown;
        return call;
    }

    private int IndexOfVoid(FunctionArgument argument) =>
        argument.Value is ParameterReference { Number: var number } && _types.ElementAtOrDefault(number - 1) == SqlTypes.Void
            ? number - 1 : -1;

    public int NumberOf(string name, int position) => names is not null && names.TryGetValue(name, out int number)
        ? number
        : throw new SqlException(SqlState.UndefinedParameter, $"there is no parameter @{name}", position);

    /// <summary>
    /// Records the type inferred for a parameter. The first use that needs a type decides. <paramref name="index"/> is zero-based.
    /// </summary>
    public void SetInferredType(int index, SqlType type)
    {
        if (_types[index] == SqlTypes.Unknown)
            _inferred.Add(index);
        _types[index] = type;
    }

    /// <summary>Binds a clause that PostgreSQL binds before all that was bound since <paramref name="mark"/>.</summary>
    /// <remarks>In <c>select $1::numeric from t where id &gt; $1</c>, WHERE is bound first here, but the select list decides.</remarks>
    public T BindEarlier<T>(int mark, Func<T> bind)
    {
        if (mark == _inferred.Count)
            return bind();
        List<(int Index, SqlType Type)> later = _inferred[mark..].ConvertAll(index => (index, _types[index]));
        HashSet<int>? outer = _premature;
        _premature = [.. _inferred[mark..], .. outer ?? []];
        if (IsTrial)
            later.ForEach(each => _types[each.Index] = SqlTypes.Unknown);
        T bound = bind();
        foreach ((int index, SqlType type) in later.Where(each => _types[each.Index] == SqlTypes.Unknown))
            _types[index] = type;
        _premature = outer;
        return bound;
    }

    /// <summary>Infers the types in PostgreSQL's order, and returns a table in which those that differ are given, or else null.</summary>
    public ParameterTable? InferInOrder(Action<ParameterTable> bind)
    {
        SqlType[] given = [.. _types];
        _inferred.ForEach(index => given[index] = SqlTypes.Unknown);
        ParameterTable trial = new(given, names) { AreUnchecked = AreUnchecked, IsTrial = true };
        try
        {
            bind(trial);
        }
        catch (SqlException error) when (trial.NoteFailure(error))
        {
            // The clauses that come first have their types by now, and the one that failed may succeed with those.
        }

        SqlType[] decided = [.. trial._types.Select((type, i) => type == _types.ElementAtOrDefault(i) ? given[i] : type)];
        return decided.SequenceEqual(given) ? null : new(decided, names) { AreUnchecked = AreUnchecked };
    }

    /// <summary>Notes the error of a clause that was bound too early, and returns whether an untyped parameter may be the cause.</summary>
    public bool NoteFailure(SqlException error) => error.SqlState is ['4', '2', ..] && Variables is null
        && (IsOutOfOrder |= _inferred.Count > 0 || _types.Contains(SqlTypes.Unknown));
}
