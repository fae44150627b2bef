namespace ShardForge.Sql.Catalog;

/// <summary>The catalog lookups that a plan rests on. The plan is valid in every catalog version that answers them alike.</summary>
/// <remarks>
/// The catalog records its own lookups while a statement is planned on the thread, so no part of the planner can forget one. A lookup that
/// finds nothing counts too: with <c>search_path = a, b</c>, a plan for <c>b.t</c> depends on the absence of <c>a.t</c>. Whatever lists
/// objects, or returns something that exists once per version, makes the plan depend on the whole version.
/// </remarks>
internal sealed class CatalogDependencies
{
    [ThreadStatic]
    private static CatalogDependencies? s_current;

    private readonly HashSet<CatalogLookup> _lookups = [];
    private bool _needsWholeVersion;

    public static bool AreRecorded => s_current is not null;

    /// <summary>Records this thread's lookups in <paramref name="dependencies"/>, or nowhere, until the scope is disposed.</summary>
    public static Scope Record(CatalogDependencies? dependencies)
    {
        Scope scope = new(s_current);
        s_current = dependencies;
        return scope;
    }

    public static void Note(CatalogLookupKind kind, long id = 0, string schema = "", string name = "") =>
        s_current?._lookups.Add(new CatalogLookup(kind, id, schema, name));

    /// <summary>Makes the plan depend on everything, and returns the argument.</summary>
    public static T NoteAll<T>(T result)
    {
        s_current?._needsWholeVersion = true;
        return result;
    }

    public bool AreSameIn(CatalogImage planned, CatalogImage other) =>
        !_needsWholeVersion && planned.HasBasisOf(other) && _lookups.All(lookup => planned.AnswersAlike(other, lookup));

    internal readonly ref struct Scope(CatalogDependencies? outer)
    {
        public void Dispose() => s_current = outer;
    }
}

internal enum CatalogLookupKind
{
    /// <summary>The relation or type with an id, or the table of the index with that id.</summary>
    Object,

    /// <summary>The owner and the privileges of the object with an OID.</summary>
    Privileges,

    /// <summary>Which relation or type has a qualified name.</summary>
    Name,

    Schema,

    /// <summary>The routines with a name, in all schemas.</summary>
    Overloads,

    /// <summary>All routines, and the types that exist.</summary>
    Routines,

    /// <summary>Whether any foreign key references a table.</summary>
    Referenced,
}

internal readonly record struct CatalogLookup(CatalogLookupKind Kind, long Id, string Schema, string Name);
