using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>What an execution needs a plan for.</summary>
internal readonly record struct PlanRequest(
    CatalogImage Catalog, StatementParameter[] Parameters, EvaluationContext Evaluation, SettingsView Settings)
{
    /// <summary>Whether the parameters have only types, because the statement is described and not run.</summary>
    public bool HasNoValues { get; init; }

    public StatementValues? ReadValues() => HasNoValues ? null : StatementParameter.ToValues(Parameters, Evaluation);
}

/// <summary>The cached plans of one statement under one set of settings, the most recently used first. Thread-safe.</summary>
/// <remarks>The list is replaced as a whole, so a lost race only costs planning again.</remarks>
internal sealed class PlanVariants
{
    private const int CountMax = 8;

    private volatile Variant[] _variants = [];

    public StatementPlan? Latest => _variants is [var first, ..] ? first.Plan : null;

    public StatementPlan? Find(in PlanRequest request)
    {
        Variant[] variants = _variants;
        StatementValues? values = null;
        foreach (Variant variant in variants)
        {
            StatementPlan plan = variant.Plan;
            if (plan.Estimates.AreOutdated || !PreparedText.HasTypes(variant.GivenTypes, request.Parameters)
                || !variant.IsValidFor(request))
                continue;
            if (plan.Assumptions.Length > 0 && (values ??= request.ReadValues()) is { } known && !plan.Fits(known))
                continue;
            Variant found = plan.Catalog == request.Catalog ? variant : variant with { Plan = plan with { Catalog = request.Catalog } };
            if (!ReferenceEquals(found, variants[0]))
                _variants = MoveToFront(variants, variant, found);
            return found.Plan;
        }

        return null;
    }

    public void Add(StatementPlan plan, in PlanRequest request, SqlType[] givenTypes, CatalogDependencies lookups) => _variants =
    [
        new Variant(plan, givenTypes, lookups, request.Evaluation.SearchPath),
        .. _variants.Where(each => each.Plan.Catalog == plan.Catalog && !each.Plan.Estimates.AreOutdated).Take(CountMax - 1),
    ];

    private static Variant[] MoveToFront(Variant[] variants, Variant old, Variant now) =>
        [now, .. Array.FindAll(variants, each => !ReferenceEquals(each, old))];

    private sealed record Variant(StatementPlan Plan, SqlType[] GivenTypes, CatalogDependencies Lookups, IReadOnlyList<string> Path)
    {
        public bool IsValidFor(in PlanRequest request) => Plan.Catalog == request.Catalog
            || (Path.SequenceEqual(request.Evaluation.SearchPath, StringComparer.Ordinal)
                && Lookups.AreSameIn(Plan.Catalog, request.Catalog));
    }
}
