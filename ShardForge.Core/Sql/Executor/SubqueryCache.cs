using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>
/// Caches a correlated subquery's results by outer values, like PostgreSQL's Memoize. The cache turns itself off if values seldom repeat.
/// </summary>
/// <remarks>
/// <paramref name="places"/> are all the slots that the subquery reads. Values that are equal but distinguishable, such as 1.0 and 1.00,
/// are different keys. <paramref name="queryCount"/> caches share the memory budget.
/// </remarks>
internal sealed class SubqueryCache(int[] places, int queryCount) : IEqualityComparer<SqlValue[]>
{
    private const int BytesMax = 4 * 1024 * 1024, MissesBeforeJudging = 1_024, MissesPerHitMax = 16;

    private readonly SqlValue[] _key = new SqlValue[places.Length];
    private long _bytes, _hitCount, _missCount;
    private SettingsView? _settings;

    private Dictionary<SqlValue[], SqlValue> Results => field ??= new(this);

    private bool IsIneffective => _missCount > MissesBeforeJudging + (MissesPerHitMax * _hitCount);

    /// <summary>Forgets the results that were computed under other settings.</summary>
    public void Follow(SettingsView settings)
    {
        if (ReferenceEquals(_settings, settings))
            return;
        (_settings, _bytes) = (settings, 0);
        Results.Clear();
    }

    /// <summary>Returns the cached result. On null, the caller runs the subquery and then calls <see cref="Keep"/>.</summary>
    public SqlValue? Find(SqlValue[] row)
    {
        if (IsIneffective)
            return null;
        for (int i = 0; i < places.Length; i++)
            _key[i] = row[places[i]];
        bool isKnown = Results.TryGetValue(_key, out SqlValue result);
        _hitCount += isKnown ? 1 : 0;
        return isKnown ? result : null;
    }

    public void Keep(SqlValue result)
    {
        if (IsIneffective)
            return;
        _missCount++;
        if ((_bytes += StatementMemory.SizeOf(_key) + result.HeapBytes) <= BytesMax / queryCount)
            Results[[.. _key]] = result;
    }

    public bool Equals(SqlValue[]? x, SqlValue[]? y)
    {
        for (int i = 0; i < places.Length; i++)
        {
            if (!x![i].IsIdentical(y![i]) && !(x[i].Reference is string or Guid && x[i].Reference!.Equals(y[i].Reference)))
                return false;
        }

        return true;
    }

    public int GetHashCode(SqlValue[] obj)
    {
        HashCode hash = default;
        foreach (SqlValue value in obj)
        {
            hash.Add(value.Reference is string or Guid ? value.Reference.GetHashCode() : value.Integer == 0
                ? RuntimeHelpers.GetHashCode(value.Reference) : value.Integer.GetHashCode());
        }

        return hash.ToHashCode();
    }
}
