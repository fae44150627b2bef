namespace ShardForge.Benchmarks.Sql.Growth;

/// <summary>A finished step of a <see cref="TableLife"/>.</summary>
/// <param name="Name">The name of the step.</param>
/// <param name="Grows">Whether its job grows with the table.</param>
/// <param name="Cost">What it has cost.</param>
internal sealed record LifeStep(string Name, bool Grows, StepCost Cost);
