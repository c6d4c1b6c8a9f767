//! Solves a system of linear equations by the method of conjugate gradients (Hestenes and Stiefel, 1952).

const STEPS_MAX: usize = 200;
/// Of the squared residual, as a share of the first.
const TOLERANCE: f32 = 1e-7;

pub fn dot(left: &[f32], right: &[f32]) -> f32 {
    left.iter().zip(right).map(|(left, right)| left * right).sum()
}

fn add_scaled(base: &[f32], factor: f32, other: &[f32]) -> Vec<f32> {
    base.iter().zip(other).map(|(base, other)| base + factor * other).collect()
}

/// Returns `x` with `matrix · x = targets`. The matrix must be symmetric and positive definite.
pub fn solve(matrix: &[Vec<f32>], targets: &[f32]) -> Vec<f32> {
    let mut solution = vec![0.0; targets.len()];
    let mut residual = targets.to_vec();
    let mut direction = targets.to_vec();
    for _ in 0..STEPS_MAX {
        let error = dot(&residual, &residual);
        if error <= TOLERANCE * dot(targets, targets) {
            break;
        }
        let product = Vec::from_iter(matrix.iter().map(|row| dot(row, &direction)));
        let step = error / dot(&direction, &product);
        solution = add_scaled(&solution, step, &direction);
        residual = add_scaled(&residual, -step, &product);
        direction = add_scaled(&residual, dot(&residual, &residual) / error, &direction);
    }
    solution
}

#[cfg(test)]
mod tests {
    #[test]
    fn three_equations_are_solved_and_zeros_stay_zeros() {
        let matrix = [vec![4.0, 1.0, 0.0], vec![1.0, 3.0, 1.0], vec![0.0, 1.0, 2.0]];
        let solution = super::solve(&matrix, &[2.0, -2.0, 4.0]);
        for (found, expected) in solution.iter().zip([1.0, -2.0, 3.0]) {
            assert!((found - expected).abs() < 1e-3, "{solution:?}");
        }
        assert_eq!(super::solve(&matrix, &[0.0; 3]), [0.0; 3]);
    }
}
