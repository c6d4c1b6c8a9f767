//! The routes of views.

use axum::extract::Request;
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Router};
use meshctl_client::mesh::Mesh;
use meshctl_views::resources::{self, View, Visitor};
use schemars::generate::SchemaSettings;
use serde_json::Value;

use crate::parameters::{self, Parameter};
use crate::{Problem, http, local};

pub(crate) fn routes() -> Router {
    let mut routes = Routes(Router::new());
    resources::each(&mut routes);
    routes.0
}

struct Routes(Router);

impl Visitor for Routes {
    fn visit<V: View>(&mut self) {
        self.0 = std::mem::take(&mut self.0).route(V::PATH, get(handle::<V>));
    }
}

async fn handle<V: View>(
    Extension(mesh): Extension<Mesh>,
    request: Request,
) -> Result<Response, Problem> {
    let (mut head, _) = request.into_parts();
    let values = parameters::read(&parameters_of::<V>(), &mut head).await?;
    let view: V = serde_json::from_value(values.into())
        .map_err(|error| Problem::invalid("", format!("a parameter is not valid: {error}")))?;
    let response = local(async move { view.get(&mesh).await }).await?;
    Ok(http::json(&response))
}

pub(crate) fn parameters_of<V: View>() -> Vec<Parameter> {
    let settings =
        SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    let schema = settings.into_generator().into_root_schema_for::<V>();
    let required = schema.get("required").and_then(Value::as_array);
    let parameter = |(name, schema): (&String, &Value)| Parameter {
        name: name.clone(),
        field: name.clone(),
        schema: schema.clone(),
        is_in_path: V::PATH.contains(&format!("{{{name}}}")),
        is_required: required.is_some_and(|names| names.iter().any(|one| one == name)),
    };
    schema
        .get("properties")
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
        .map(parameter)
        .collect()
}
